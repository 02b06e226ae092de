// The requests view: the latest slow and failed requests of all nodes.

import { curl, getJSON, session } from "./api.js";
import { h } from "./dom.js";
import { clock, count, dateTime, latency, none } from "./format.js";
import { Poller } from "./poll.js";
import { badge, button, command, copy, failure, iconButton, placeholder, table } from "./widgets.js";

const hasFailed = ({ status }) => status >= 499 || status === 429 || status === 408;

const filters = {
  All: () => true,
  Failed: hasFailed,
  Slow: (request) => request.slow,
  Refused: (request) => request.status >= 400 && !hasFailed(request),
};

const rowsMax = 500;
const columns = [{ name: "Time" }, { name: "Node" }, { name: "Status" }, { name: "Request" }, { name: "Duration", class: "number" }, { name: "Coordinator" }, { name: "Trace id" }];

export function requestsView(draw) {
  let log = null;
  let problem = null;
  let filter = "All";
  let node = ""; // all
  let isPaused = false; // in an outage, the rows would run away from the reader
  // Without the scope nothing is asked: each refusal would become an entry.
  const load = async (signal) => (session.grants.metrics ? getJSON("/_requests?all", { signal }) : null);
  const poller = new Poller(load, (result, error) => {
    if (isPaused) return;
    [log, problem] = [result, error];
    draw();
  });

  const matching = (name) => log.requests.filter((request) => filters[name](request) && (!node || (request.node ?? log.node) === node));

  function nodeChoice(members) {
    const choose = (event) => {
      node = event.target.value;
      draw();
    };
    return h("select", { "aria-label": "Node", onchange: choose },
      ["", ...members.map(({ name }) => name)].map((name) => h("option", { value: name, "data-id": name, selected: name === node }, name || "All nodes")));
  }

  function filterButton(name) {
    const choose = () => {
      filter = name;
      draw();
    };
    const label = `${name} ${count(matching(name).length)}`;
    return button(label, null, choose, { "data-id": name, "aria-pressed": String(name === filter) });
  }

  function togglePause() {
    isPaused = !isPaused;
    poller.refresh();
    draw();
  }

  function render({ members }) {
    if (!session.grants.metrics) {
      return h("section", { class: "card" }, placeholder("lock", "This token may not see requests",
        h("p", null, "They concern all keys, so they need a token that may read the metrics."),
        command("sudo estorajed token operator -metrics")));
    }
    if (!log) return problem && failure(problem);
    const shown = matching(filter);
    // Behind a balancer, an older node may have answered. It tells only of itself.
    const isOlder = log.requests.some((request) => !request.node);
    return [
      h("div", { class: "spread" },
        h("div", null,
          h("h1", null, `Slow and failed requests${isOlder ? ` at ${log.node}` : ""}`),
          h("p", { class: "muted" }, `The latest since each node started; slow is over ${latency(log.slow_seconds)}. As in the log, a key appears only as its hash.`,
            log.missing && ` No answer from ${log.missing.join(", ")}.`, shown.length > rowsMax && ` The newest ${rowsMax} are shown.`)),
        h("div", { class: "actions" },
          members.length > 1 && nodeChoice(members),
          h("div", { class: "switch", role: "group", "aria-label": "Filter" }, Object.keys(filters).map(filterButton)),
          button(isPaused ? "Paused: resume" : "Pause", null, togglePause, { "data-id": "pause", class: isPaused && "primary" }))),
      h("section", { class: "card" }, shown.length > 0 ? table("requests", columns, shown.slice(0, rowsMax).map(row)) :
        placeholder("ok", filter === "All" ? "No request was slow, and none has failed" : `No ${filter.toLowerCase()} requests`, h("p", null, "New ones appear here by themselves."))),
      h("footer", null, command(curl("/_requests?all"))),
    ];
  }

  return { render, close: () => poller.stop() };
}

function step({ name, seconds, waited_for: nodes }) {
  return `${name} ${latency(seconds)}${nodes ? ` (waited for ${nodes.join(", ")})` : ""}`;
}

function row(request) {
  const severity = hasFailed(request) ? "outage" : request.status >= 400 ? "warning" : "ok";
  return {
    id: `${request.time} ${request.node} ${request.trace_id}`,
    cells: [
      h("time", { datetime: request.time, title: dateTime(request.time) }, Date.now() - new Date(request.time) < 12 * 3_600_000 ? clock(request.time) : dateTime(request.time)),
      request.node ?? none,
      badge(severity, String(request.status)),
      [
        h("div", null, h("code", null, `${request.method} ${request.route}`), request.key_hash && h("span", { class: "muted" }, " key ", h("code", null, request.key_hash)),
          request.token && h("span", { class: "muted" }, ` token ${request.token}`), request.client && h("span", { class: "muted" }, ` from ${request.client}`)),
        request.error && h("div", { class: "muted reason" }, request.error),
        request.steps && h("div", { class: "muted reason" }, request.steps.map(step).join("; ")),
      ],
      [latency(request.seconds), request.slow && h("span", { class: "tag" }, "slow")],
      request.coordinator || none,
      request.trace_id ? h("div", { class: "trace" }, h("code", null, request.trace_id), iconButton("Copy the trace id", "copy", (event) => copy(event.currentTarget.previousSibling))) : none,
    ],
  };
}
