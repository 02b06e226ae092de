// The links between the nodes, as a matrix. A row shows what one node measures of the way to each other.

import { h } from "./dom.js";
import { latency, none } from "./format.js";
import { nodeLabel } from "./ring.js";
import { card } from "./widgets.js";

const broken = {
  down: ["down", "is down"],
  cut: ["cut", "cannot be reached, although it runs"],
  large_packets_lost: ["MTU", "gets no large packets"],
  slow_link: ["slow", "gets messages late, or not at all"],
  lookup_failed: ["DNS", "has a name that cannot be resolved"],
  foreign_ca: ["CA", "has a certificate of another CA"],
  expired_certificate: ["expired", "has an expired certificate"],
  bad_certificate: ["TLS", "has a certificate that is refused"],
};

export function linksCard({ members, links }, palette) {
  if (!links || members.length < 2) return null;
  const byEnds = new Map(links.map((link) => [`${link.from} ${link.to}`, link]));
  const row = ({ name: from }) => h("tr", { "data-id": from },
    h("th", { scope: "row" }, nodeLabel(from, palette)),
    members.map(({ name: to }) => (to === from ? h("td", { class: "self" }) : cell(from, to, byEnds.get(`${from} ${to}`)))));
  return card("Links", "the round trip from each row's node to each column's",
    h("div", { class: "matrix", tabindex: 0, role: "group", "aria-label": "Links" },
      h("table", { class: "links" },
        h("thead", null, h("tr", null, h("td"), members.map(({ name }) => h("th", { scope: "col" }, name)))),
        h("tbody", null, members.map(row)))));
}

function cell(from, to, link) {
  if (!link) return h("td", { class: "muted", title: `${from} has not told of this link` }, none);
  if (link.state === "ok") return h("td", { class: "ok", title: `From ${from} to ${to}` }, latency(link.round_trip_seconds ?? 0));
  const [word, meaning] = Object.hasOwn(broken, link.state) ? broken[link.state] : [link.state, "cannot be used"];
  return h("td", { class: link.state === "down" ? "warning" : "outage", title: `From ${from}, ${to} ${meaning}` }, word);
}
