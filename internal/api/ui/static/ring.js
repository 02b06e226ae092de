// The picture of the ring. Each partition is a thin slice, with one track for each copy: the first owner is outermost.
// In their own order the slices would look like noise, so they are sorted by zone and by owners.

import { h, svg } from "./dom.js";
import { count, countOf } from "./format.js";
import { card } from "./widgets.js";

const colours = 8; // the classes node0 to node7
const outer = 140; // radii of the tracks
const inner = 74;

// paletteOf returns a function that gives the class of a node's colour.
export function paletteOf(members) {
  const classes = new Map(members.map((member, i) => [member.name, `node${i % colours}`]));
  return (name) => classes.get(name) ?? "former";
}

export function nodeLabel(name, palette) {
  return h("span", { class: `node ${palette(name)}` }, name);
}

export function ringCard({ ring, members, partitions, replicas }, palette) {
  if (!ring?.length) return card("Ring", null, h("p", { class: "muted" }, "The cluster has no ring yet."));
  const zones = new Map(members.map((member) => [member.name, member.zone]));
  const zoneOf = (slice) => zones.get(slice.owners[0]);
  const orderOf = (slice) => [zoneOf(slice), ...slice.owners, slice.state, slice.missing, slice.next].join("\0");
  const slices = ring.map((slice) => ({ ...slice, order: orderOf(slice) })).sort((a, b) => (a.order > b.order) - (a.order < b.order));
  const total = (test) => slices.reduce((sum, slice) => sum + (test(slice) ? slice.count : 0), 0);
  const stopped = total(isStopped);
  const degraded = total((slice) => slice.state === "degraded");
  const moving = total((slice) => slice.next);
  const [number, words, severity] =
    stopped ? [stopped, "fail requests", "outage"] :
    degraded ? [degraded, "miss a copy", "warning"] :
    moving ? [moving, "are moving", ""] :
    [partitions, `partitions, ${replicas === 1 ? "1 copy" : `${replicas} copies`}`, ""];
  const description = `${count(partitions)} partitions: ${count(degraded)} miss a copy, ${count(stopped)} fail requests, ${count(moving)} move.`;
  return card("Ring", "by owner and zone",
    svg("svg", { class: "ring", viewBox: "-184 -184 368 368", role: "img", "aria-label": description },
      hatching(),
      svg("g", null, tracks(slices, palette)),
      svg("g", null, arcsOf(slices, (slice) => (slice.next ? "moving" : null)).map((arc) => band(arc, outer + 3, outer + 8, "move", "moving to other nodes"))),
      svg("g", null, arcsOf(slices, (slice) => (isStopped(slice) ? slice.state : null)).map((arc) => band(arc, inner - 10, inner - 3, "stopped", arc.value.replace("_", " ")))),
      svg("g", null, arcsOf(slices, (slice) => slice.owners[0]).map((arc, i) => label(arc, outer + 19, "owner", i))),
      svg("g", null, arcsOf(slices, zoneOf).map((arc, i) => [zoneBand(arc), label(arc, outer + 39, "zone", i)])),
      svg("text", { class: `total ${severity}`, y: -6 }, count(number)),
      svg("text", { y: 18 }, words)),
    h("ul", { class: "legend" },
      legendEntry("node0", "One track for each copy, in its node's colour"),
      legendEntry("missing", "Missing a copy", degraded),
      legendEntry("moving", "Moving", moving),
      legendEntry("stopped", "Failing requests", stopped)));
}

function isStopped(slice) {
  return Boolean(slice.state) && slice.state !== "degraded";
}

// arcsOf merges neighbouring slices with the same value into arcs. from and to are fractions of the circle. Slices
// without a value leave gaps.
function arcsOf(slices, valueOf) {
  const whole = slices.reduce((sum, slice) => sum + slice.count, 0);
  const arcs = [];
  let position = 0;
  for (const slice of slices) {
    const value = valueOf(slice);
    if (arcs.length === 0 || arcs.at(-1).value !== value) arcs.push({ value, slice, from: position / whole, count: 0 });
    position += slice.count;
    arcs.at(-1).to = position / whole;
    arcs.at(-1).count += slice.count;
  }
  return arcs.filter((arc) => arc.value);
}

function tracks(slices, palette) {
  const depth = Math.max(...slices.map((slice) => slice.owners.length + Number(lacksOwner(slice))));
  const width = Math.min((outer - inner) / depth, 40);
  return Array.from({ length: depth }, (_, track) => {
    return arcsOf(slices, (slice) => copyOf(slice, track, palette)?.title).map((arc) =>
      band(arc, outer - (track + 1) * width + 1.5, outer - track * width, `copy ${copyOf(arc.slice, track, palette).kind}`, arc.value));
  });
}

// If a partition misses a copy although all its owners have theirs, it lacks an owner. That takes a track too.
function lacksOwner(slice) {
  return slice.state === "degraded" && !slice.missing && !slice.next;
}

// copyOf returns the class and the title of a slice's copy in a track, or null if it has none there.
function copyOf(slice, track, palette) {
  const owner = slice.owners[track];
  if (!owner) return lacksOwner(slice) ? { kind: "missing", title: "no node holds this copy" } : null;
  if (slice.missing?.includes(owner)) return { kind: "missing", title: `${owner}, copy missing` };
  if (slice.next && !slice.next.includes(owner)) return { kind: "moving", title: `${owner}, copy moving away` };
  return { kind: palette(owner), title: owner };
}

function point(fraction, radius) {
  const angle = 2 * Math.PI * fraction;
  return `${(radius * Math.sin(angle)).toFixed(2)} ${(-radius * Math.cos(angle)).toFixed(2)}`;
}

// curve continues a path along the circle. It takes two steps, because one cannot draw a whole circle.
function curve(from, to, radius) {
  return [(from + to) / 2, to].map((end) => `A${radius} ${radius} 0 0 ${to > from ? 1 : 0} ${point(end, radius)}`).join("");
}

function band({ from, to, count: partitions }, near, far, kind, title) {
  const d = `M${point(from, far)}${curve(from, to, far)}L${point(to, near)}${curve(to, from, near)}z`;
  const isWide = to - from > 0.008 && to - from < 1; // a gap around a thin band would hide it
  return svg("path", { class: `${kind}${isWide ? " wide" : ""}`, d }, svg("title", null, `${title}: ${countOf(partitions, "partition")}`));
}

function zoneBand(arc) {
  const gap = Math.min(0.006, (arc.to - arc.from) / 4);
  return band({ ...arc, from: arc.from + gap, to: arc.to - gap }, outer + 28, outer + 31, "zone", `zone ${arc.value}`);
}

// label writes an arc's value along it, if there is room. In the lower half it runs backwards, to stay upright.
function label({ from, to, value }, radius, kind, i) {
  if (to - from === 1) [from, to] = [-0.4, 0.4];
  if (2 * Math.PI * radius * (to - from) < 7 * value.length) return null;
  const [start, end] = Math.cos(Math.PI * (from + to)) < 0 ? [to, from] : [from, to];
  return [
    svg("path", { id: `${kind}${i}`, fill: "none", d: `M${point(start, radius)}${curve(start, end, radius)}` }),
    svg("text", { class: kind }, svg("textPath", { href: `#${kind}${i}`, startOffset: "50%" }, value)),
  ];
}

// Missing copies and moves are told by their pattern, not only by their colour.
function hatching() {
  const pattern = (id, size, ...shapes) => svg("pattern", { id, width: size, height: size, patternUnits: "userSpaceOnUse", patternTransform: "rotate(45)" },
    svg("rect", { class: "ground", width: size, height: size }), shapes);
  return svg("defs", null,
    pattern("missing", 5, svg("rect", { class: "mark", width: 2, height: 5 })),
    pattern("moving", 3.5, svg("circle", { class: "mark", cx: 1.75, cy: 1.75, r: 1.2 })));
}

function legendEntry(kind, text, partitions) {
  return h("li", { class: partitions ? null : "muted" },
    svg("svg", { viewBox: "0 0 14 14", "aria-hidden": "true" }, svg("rect", { class: kind, width: 14, height: 14, rx: 3 })),
    h("span", null, text),
    partitions !== undefined && h("strong", null, count(partitions)));
}
