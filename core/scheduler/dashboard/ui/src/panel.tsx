import { Component, type ComponentChildren, createRef, type JSX } from "preact";

interface Props {
  id: string;
  title: ComponentChildren;
  note?: ComponentChildren;
  children: ComponentChildren;
}

/** A page section with a heading. Updates pause while any of its text is selected, so that values can be copied. */
export class Panel extends Component<Props> {
  private readonly element = createRef<HTMLElement>();

  override shouldComponentUpdate(): boolean {
    const selection = getSelection();
    const element = this.element.current;
    return !element || !selection || selection.isCollapsed || !selection.containsNode(element, true);
  }

  override render({ id, title, note, children }: Props): JSX.Element {
    return (
      <section class="panel" id={id} aria-labelledby={`${id}-title`} ref={this.element}>
        <div class="heading">
          <h2 id={`${id}-title`}>{title}</h2>
          {note && <span class="dim">{note}</span>}
        </div>
        {children}
      </section>
    );
  }
}
