// A bidirectional control in a name would reorder the text around it, so all rendered text shows them as escapes,
// like the pages that the server renders. The data keeps them, because links must name the real task or worker.
import { options } from "preact";

const escaped = (child: unknown): unknown => {
  if (Array.isArray(child)) return child.map(escaped);
  if (typeof child !== "string") return child;
  return child.replace(/\p{Bidi_Control}/gu, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`);
};

options.vnode = ({ props }: { props: { children?: unknown } }): void => {
  if (props?.children) props.children = escaped(props.children);
};
