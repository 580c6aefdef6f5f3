import { Component, type ComponentChildren, createRef, type JSX } from "preact";

interface Props {
  id: string;
  title: ComponentChildren;
  note?: ComponentChildren;
  children: ComponentChildren;
}

/** A part of a page with a heading. It stands still while text in it is selected, so that numbers can be copied. */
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
