// Graphs of each node's requests, with the events marked, and the list of those events.

import { h, svg } from "./dom.js";
import { clock, date, dateTime, latency, none, round } from "./format.js";
import { nodeLabel } from "./ring.js";
import { badge, card, command, table } from "./widgets.js";

const [width, height] = [360, 100]; // of a graph's coordinates
const sharedHeight = 170; // in pixels; the fewer nodes, the taller their graphs
const minSpan = 120_000;
const eventsMax = 100; // in the list

const measures = [
  { name: "Requests/s", format: round, of: (series, i) => series.requests[i] / series.seconds[i] },
  { name: "Errors/s", format: (n) => (n > 0 && n < 0.1 ? "< 0.1" : round(n)), of: (series, i) => series.errors[i] / series.seconds[i], alarms: true },
  { name: "p99", format: latency, of: (series, i) => series.p99_seconds[i] || undefined },
];

// pointsOf returns a point for each step. Its value is undefined if the node has no data.
function pointsOf(series, measure) {
  const step = 1000 * series?.step_seconds;
  return series?.seconds?.map((seconds, i) => ({ time: Date.parse(series.from) + i * step, step, value: seconds > 0 ? measure.of(series, i) : undefined })) ?? [];
}

const toneOf = ({ severity }) => (severity === "notice" ? "info" : severity);

// trafficCard shows the timeline, or else the text of its problem. controls choose the period.
export function trafficCard(members, palette, timeline, problem, controls) {
  if (!timeline) return card("Traffic", controls, h("p", { class: "muted" }, problem));
  const points = members.map(({ name }) => measures.map((measure) => pointsOf(timeline.traffic?.[name], measure)));
  const [since, to] = [timeline.since, timeline.time].map(Date.parse);
  // A cluster that is younger than the period fills the graphs all the same.
  const firsts = [timeline.events[0] && Date.parse(timeline.events[0].time), ...points.map(([row]) => row.find(({ value }) => value !== undefined)?.time)];
  const from = Math.max(since, Math.min(to - minSpan, ...firsts.filter(Boolean)));
  const scale = { x: (time) => Math.min(Math.max((width * (time - from)) / (to - from), 0), width), pixels: Math.max(Math.round(sharedHeight / members.length) - 4, 30) };
  // All nodes share a scale, so that their graphs can be compared.
  const tops = measures.map((_, j) => points.flatMap((row) => row[j]).reduce((top, { value }) => Math.max(top, value ?? 0), 0));
  const rows = members.map(({ name }, i) => {
    const marks = () => timeline.events.filter((event) => (event.node ?? name) === name).map((event) => mark(event, scale));
    const label = [nodeLabel(name, palette), timeline.missing.includes(name) && h("div", { class: "muted" }, "no answer")];
    return { id: name, class: palette(name), cells: [label, ...measures.map((measure, j) => graph(points[i][j], measure, tops[j], scale, marks()))] };
  });
  const axis = () => h("div", { class: "axis muted" }, [from, (from + to) / 2].map((time) => h("span", null, clock(time).slice(0, 5))), h("span", null, "now"));
  const columns = measures.map(({ name, format }, j) => ({ name: tops[j] > 0 ? `${name}, up to ${format(tops[j])}` : name }));
  return card("Traffic", controls, table("traffic", [{ name: "Node" }, ...columns], [...rows, { id: "", class: "times", cells: [null, ...measures.map(axis)] }]));
}

// mark draws a line at an event's begin, and a bar above the graph for its length.
function mark(event, { x }) {
  const [begin, end] = [event.time, event.end].map((time) => x(Date.parse(time)));
  return svg("g", { class: `event ${toneOf(event)}`, "data-code": event.code },
    svg("title", null, `${clock(event.time)}  ${event.node ?? ""} ${event.text}`),
    begin > 0 && svg("path", { d: `M${begin.toFixed(1)},0V${height}` }),
    svg("path", { class: "length", d: `M${begin.toFixed(1)},0H${end.toFixed(1)}` }));
}

function graph(points, { format, alarms }, top, { x, pixels }, marks) {
  const runs = [[]];
  for (const { time, step, value } of points) {
    const y = (height - (top && (0.85 * height * value) / top)).toFixed(1);
    if (value === undefined) runs.push([]);
    else runs.at(-1).push([x(time).toFixed(1), y], [x(time + step).toFixed(1), y]);
  }
  const drawn = runs.filter((run) => run.length > 0);
  const latest = points.at(-2)?.value ?? points.at(-1)?.value; // the last step has only just begun
  return h("div", { class: alarms && points.some(({ value }) => value > 0) ? "graph outage" : "graph" },
    svg("svg", { viewBox: `0 0 ${width} ${height}`, height: pixels, preserveAspectRatio: "none", "aria-hidden": "true" },
      svg("path", { class: "area", d: drawn.map((run) => `M${run[0][0]},${height}L${run.join("L")}V${height}z`).join("") }),
      marks,
      svg("path", { class: "line", d: drawn.map((run) => `M${run.join("L")}`).join("") })),
    h("span", null, latest === undefined ? none : format(latest)));
}

export function eventsCard(timeline, period, palette) {
  if (!timeline) return null;
  const { events, missing } = timeline;
  const rows = events.slice(-eventsMax).reverse().map((event) => ({
    id: `${event.time} ${event.code} ${event.node}`,
    cells: [
      h("time", { datetime: event.time }, date(event.time) === date(timeline.time) ? clock(event.time) : dateTime(event.time)),
      event.node && nodeLabel(event.node, palette),
      badge(toneOf(event), event.code),
      h("bdi", null, event.text),
    ],
  }));
  const remarks = [
    events.length > eventsMax ? `the latest ${eventsMax} of ${events.length}` : `of the last ${period}`,
    missing.length > 0 && `no answer from ${missing.join(", ")}`,
  ];
  return card("Events", remarks.filter(Boolean).join("; "),
    rows.length > 0 ? table("events", ["Time", "Node", "Code", "Event"].map((name) => ({ name })), rows) : h("p", { class: "muted" }, "Nothing has happened."),
    command(`estorajed events -since 1${period[0]}`));
}
