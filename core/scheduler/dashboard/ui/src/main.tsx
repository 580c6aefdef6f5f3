import "./bidi";
import "./invalidlocale";
import "./style.css";
import { render } from "preact";
import { Linked } from "./links";
import { Live } from "./live";
import { addFlameGraphZoom, showLocalTimes } from "./serverpages";
import { SinglePanel } from "./singlepanels";
import type { Snapshot } from "./types";
import { views } from "./views";

showLocalTimes();
addFlameGraphZoom();

const place = document.querySelector<HTMLElement>("[data-view]");
const name = place?.dataset.view ?? "";
const View = views[name];
const json = document.getElementById("snapshot")?.textContent;
const first: Snapshot | undefined = json ? JSON.parse(json) : undefined;
if (place && View) {
  place.replaceChildren();
  render(
    name === "report" && first ? (
      <Linked.Provider value={false}>
        <View snapshot={first} />
      </Linked.Provider>
    ) : (
      <Live view={View} first={first} withStream={name === "status" || name === "stream"} />
    ),
    place,
  );
}

const panel = document.querySelector<HTMLElement>("[data-panel]");
if (panel) {
  render(
    <Linked.Provider value={false}>
      <SinglePanel name={panel.dataset.panel ?? ""} />
    </Linked.Provider>,
    panel,
  );
}
