import "./invalidlocale";
import "./style.css";
import { render } from "preact";
import { Linked } from "./links";
import { Live } from "./live";
import { addFlameGraphZoom, showLocalTimes } from "./serverpages";
import { views } from "./views";

showLocalTimes();
addFlameGraphZoom();

const place = document.querySelector<HTMLElement>("[data-view]");
const View = views[place?.dataset.view ?? ""];
const ofReport = document.getElementById("snapshot")?.textContent;
if (place && View) {
  place.replaceChildren();
  render(
    ofReport ? (
      <Linked.Provider value={false}>
        <View snapshot={JSON.parse(ofReport)} />
      </Linked.Provider>
    ) : (
      <Live view={View} withStream={["status", "stream"].includes(place.dataset.view ?? "")} />
    ),
    place,
  );
}
