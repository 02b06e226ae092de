// Graphs of each node's requests since the page was opened. They are differences between samples of its counters.

import { h, svg } from "./dom.js";
import { duration, latency, none, round } from "./format.js";
import { nodeLabel } from "./ring.js";
import { card, table } from "./widgets.js";

const maxSamples = 180;
const minSpan = 60_000; // the graphs begin as a minute, and fill from the right
const [width, height] = [200, 100]; // of a graph's coordinates
const sharedHeight = 170; // in pixels; the fewer nodes, the taller their graphs

let samples = []; // of {time, nodes}; nodes maps a name to its counters

export function recordTraffic(members) {
  const counting = members.filter((member) => member.traffic);
  samples.push({ time: Date.now(), nodes: new Map(counting.map((member) => [member.name, { life: `${member.id} ${member.start}`, ...member.traffic }])) });
  if (samples.length > maxSamples) {
    // The counters only rise, so dropping a sample loses no request. Drop the one with the closest neighbours.
    const gaps = samples.slice(1, -2).map((_, i) => samples[i + 2].time - samples[i].time);
    samples.splice(1 + gaps.indexOf(Math.min(...gaps)), 1);
  }
}

// pointsOf returns a node's rates over time. A point has no rates if the node was silent or restarted.
function pointsOf(name) {
  return samples.slice(1).flatMap(({ time, nodes }, i) => {
    const [before, after] = [samples[i].nodes.get(name), nodes.get(name)];
    if (!before || !after || before.life !== after.life || after.at < before.at) return { time };
    if (after.at === before.at) return []; // the same report twice
    const seconds = after.at - before.at;
    return { time, requests: (after.requests - before.requests) / seconds, errors: (after.errors - before.errors) / seconds, p99: p99(before, after) };
  });
}

// p99 interpolates within a bucket, as Prometheus does. Without requests it is undefined.
function p99(before, after) {
  const rank = 0.99 * (after.requests - before.requests);
  if (rank === 0) return undefined;
  let [low, below] = [0, 0];
  for (const [i, { le, count }] of after.latency.entries()) {
    const within = count - before.latency[i].count;
    if (within >= rank) return low + ((le - low) * (rank - below)) / (within - below);
    [low, below] = [le, within];
  }
  return low;
}

const measures = [
  { name: "Requests/s", field: "requests", format: round },
  { name: "Errors/s", field: "errors", format: round },
  { name: "p99", field: "p99", format: latency },
];

export function trafficCard(members, palette) {
  const series = members.map((member) => pointsOf(member.name));
  const span = samples.at(-1).time - samples[0].time;
  // All nodes share a scale, so that their graphs can be compared.
  const tops = measures.map(({ field }) => Math.max(0, ...series.flat().map((point) => point[field] ?? 0)));
  const scale = { span: Math.max(span, minSpan), pixels: Math.max(Math.round(sharedHeight / members.length) - 4, 30) };
  const rows = members.map((member, i) => ({
    id: member.name,
    class: palette(member.name),
    cells: [nodeLabel(member.name, palette), ...measures.map((measure, j) => graph(series[i], measure, tops[j], scale))],
  }));
  const columns = measures.map(({ name, format }, j) => ({ name, remark: tops[j] > 0 && `, up to ${format(tops[j])}` }));
  return card("Traffic", `requests for keys${span > 1000 ? `, over the last ${duration(span / 1000)}` : ""}`, table("traffic", [{ name: "Node" }, ...columns], rows));
}

function graph(points, { field, format }, top, { span, pixels }) {
  const runs = [[]];
  for (const point of points) {
    const x = width * (1 - (samples.at(-1).time - point.time) / span);
    if (point[field] === undefined) runs.push([]);
    else runs.at(-1).push([x.toFixed(1), (height - (top && ((height - 6) * point[field]) / top)).toFixed(1)]);
  }
  const drawn = runs.filter((run) => run.length > 0);
  const latest = points.at(-1)?.[field];
  const isAlarming = field === "errors" && points.some((point) => point.errors > 0);
  return h("div", { class: isAlarming ? "graph outage" : "graph" },
    svg("svg", { viewBox: `0 0 ${width} ${height}`, height: pixels, preserveAspectRatio: "none", "aria-hidden": "true" },
      svg("path", { class: "area", d: drawn.map((run) => `M${run[0][0]},${height}L${run.join("L")}V${height}z`).join("") }),
      svg("path", { class: "line", d: drawn.map((run) => `M${run.join("L")}h0`).join("") })),
    h("span", null, latest === undefined ? none : format(latest)));
}
