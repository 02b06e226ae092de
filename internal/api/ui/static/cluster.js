// The cluster view. All sentences come from the node. Below the headline, they are those of 'estorajed status'.

import { curl, getJSON } from "./api.js";
import { h } from "./dom.js";
import { bytes, clock, count, countOf, date, duration, none, percent } from "./format.js";
import { linksCard } from "./links.js";
import { Poller } from "./poll.js";
import { prefixesCard } from "./prefixes.js";
import { nodeLabel, paletteOf, ringCard } from "./ring.js";
import { eventsCard, trafficCard } from "./traffic.js";
import { badge, button, card, command, icon, table, twoLines } from "./widgets.js";

const day = 86_400_000;

export function clusterView(draw) {
  let period = "hour";
  let past = { problem: "Loading…" }; // has the timeline and its period, or says why not
  const load = async (signal) => ({ period, timeline: (await getJSON(`/_overview?graphs=${period}`, { signal })).timeline });
  const poller = new Poller(load, (result, error) => {
    past = { ...result, problem: error?.message ?? "The node that has answered runs a release without events and graphs." };
    draw();
  });
  function choose(name) {
    period = name;
    poller.refresh();
    draw();
  }
  return { render: (overview) => render(overview, past, period, choose), close: () => poller.stop() };
}

function render(overview, { timeline, problem, period: shown }, period, choose) {
  const palette = paletteOf(overview.members);
  const periods = h("div", { class: "switch", role: "group", "aria-label": "Period" },
    ["hour", "day"].map((name) => button(`Last ${name}`, null, () => choose(name), { "aria-pressed": String(name === period) })));
  const showDay = () => {
    choose("day");
    document.querySelector('[data-id="Traffic"]').scrollIntoView({ block: "center" });
  };
  const traffic = trafficCard(overview.members, palette, timeline, problem, periods);
  const fitsBesideRing = overview.members.length <= 5;
  return [
    verdict(overview),
    timeline?.trouble && h("div", { class: "notice warning past", "data-id": "past" }, icon("clock"),
      h("div", { class: "spread" }, `The last day had trouble: ${timeline.trouble}.`, button("Show its events", null, showDay))),
    movesCard(overview),
    prefixesCard(overview),
    h("div", { class: "columns", "data-id": "columns" },
      ringCard(overview, palette),
      h("div", { class: "stack" }, nodesCard(overview, palette), fitsBesideRing && traffic)),
    !fitsBesideRing && traffic,
    eventsCard(timeline, shown, palette),
    linksCard(overview, palette),
    h("footer", null, h("p", { class: "muted" }, overview.etcd_summary, " ", overview.ring_summary),
      overview.backup_summary && h("p", { class: "muted", "data-id": "backup" }, overview.backup_summary), command(curl("/_overview"))),
  ];
}

// Behind a balancer, an older node may have answered. It has advice in place of findings, and may lack the headline.
function verdict({ severity, headline, summary, advice, findings }) {
  const isListed = (line) => findings?.some(({ text }) => line.toLowerCase() === `${text}.`.toLowerCase());
  const items = findings?.filter((f, i) => f.text !== findings[i - 1]?.text).map(finding) ?? advice?.map((a) => h("li", null, step(a)));
  return h("section", { class: `verdict ${severity}`, "data-id": "verdict" },
    icon(severity),
    h("div", null,
      h("h1", null, headline ?? summary[0]),
      h("p", null, summary.filter((line) => !isListed(line)).join(" ")),
      items?.length > 0 && h("div", { class: "advice" },
        h("h2", null, severity === "ok" ? "What you could do" : "What to do"),
        h("ul", null, items))));
}

function finding({ code, severity, since, text, next_step: next, command: line, further_steps: further = [] }) {
  const age = since && `since ${Date.now() - new Date(since) < day ? clock(new Date(since)) : date(since)}`;
  return h("li", { class: "finding", "data-code": code },
    h("div", { class: "what" }, badge(severity === "notice" ? "info" : severity, code), h("strong", null, text), age && h("span", { class: "muted" }, age)),
    [{ text: next, command: line }, ...further].map(step));
}

function step({ text, command: line }) {
  return h("div", { class: "step" }, h("p", null, text), line && command(line));
}

function nodesCard({ members, node, partitions }, palette) {
  const columns = [{ name: "Node" }, { name: "State" }, { name: "Share" }, { name: "Keys", class: "number" }, { name: "Disk" }, { name: "Version" }, { name: "Certificate" }];
  const rows = members.map((member) => ({
    id: member.name,
    cells: [
      twoLines([nodeLabel(member.name, palette), member.name === node && h("span", { class: "tag" }, "this node")], [member.address, member.zone && ` · ${member.zone}`]),
      twoLines(badge(severityOf(member), member.state_text), member.reason ?? (member.up_seconds && `up for ${duration(member.up_seconds)}`)),
      twoLines(percent(partitions && member.partitions / partitions), `${count(member.partitions)} of ${count(partitions)}`),
      member.storage ? twoLines(count(member.storage.keys), bytes(member.storage.bytes)) : none,
      disk(member),
      h("span", { class: "version", title: member.version_text }, member.version_text || none),
      certificate(member),
    ],
  }));
  return card("Nodes", null, table("nodes", columns, rows));
}

function severityOf(member) {
  if (member.state === "down") return "outage";
  if (!member.ready || member.full || member.state_text.includes("half broken")) return "warning";
  return member.state_text === "serving" ? "ok" : "info";
}

function disk({ storage, full }) {
  if (!storage?.size_bytes) return none;
  const used = 1 - storage.free_bytes / storage.size_bytes;
  const bar = h("progress", { value: used.toFixed(3), class: full || used > 0.9 ? "warning" : "plain", "aria-label": `${percent(used)} of the disk are used` });
  return twoLines(bar, `${bytes(storage.free_bytes)} free`);
}

function certificate({ certificate_expires: expires, scheme }) {
  if (!expires) return h("span", { class: "muted" }, scheme === "https" ? none : "no TLS");
  const left = new Date(expires) - Date.now();
  if (left <= 0) return twoLines(badge("outage", "expired"), date(expires));
  const text = `${duration(left / 1000)} left`;
  return twoLines(left < 30 * day ? badge("warning", text) : text, date(expires));
}

function movesCard({ rebalance, members }) {
  const jobs = [rebalance && (rebalance.partitions_left > 0 || rebalance.hold) && moves(rebalance), ...members.flatMap(repairs)].filter(Boolean);
  return jobs.length > 0 && card("Moves and repairs", null, h("ul", { class: "jobs" }, jobs));
}

function moves({ partitions_done: done, partitions_left: left, expected_seconds: expected, hold, waits, transfers = [] }) {
  const end = hold ? `moves are ${hold}` : expected ? `about ${duration(expected)} to go` : "the end cannot be told yet";
  const transfer = ({ from, to, partitions, reason, waits }) => h("li", null,
    h("strong", null, from && `from ${from} `, to && `to ${to}`),
    `: ${countOf(partitions, "partition")}, because ${reason}`, waits && `; ${waits}`);
  return job("moves", `${count(done)} of ${countOf(done + left, "partition")} have arrived`, end, done / (done + left || 1),
    waits && h("p", null, `No further move can start: ${waits}.`),
    h("ul", { class: "transfers" }, transfers.map(transfer)));
}

const peaks = new Map(); // node -> {missed, time} of its longest backlog, from which progress and pace are counted

function backlog(name, missed, isDown) {
  if (missed === 0) {
    peaks.delete(name);
    return null;
  }
  if (isDown || missed >= (peaks.get(name)?.missed ?? 0)) peaks.set(name, { missed, time: Date.now() });
  const title = `${name} has missed writes of ${countOf(missed, "key")}`;
  if (isDown) return job(`repair ${name}`, title, "it gets them when it is back");
  const peak = peaks.get(name);
  const sent = peak.missed - missed;
  const end = sent > 0 ? `about ${duration(((Date.now() - peak.time) / 1000) * (missed / sent))} to go` : "they are being sent";
  return job(`repair ${name}`, title, end, sent / peak.missed);
}

// Copies that are being filled count among the moves.
function repairs({ name, state, missed_keys: missed, catching_up: catchingUp, incomplete_partitions: incomplete, storage }) {
  const index = storage?.index;
  return [
    backlog(name, missed, state === "down"),
    catchingUp && !missed && !incomplete && job(`repair ${name}`, `${name} is catching up`, "it compares its copies with the others"),
    index && !index.ready && job(`index ${name}`, `${name} builds its index of keys`, `${percent(index.progress)} done`, index.progress),
  ];
}

// A job's progress is a fraction, if it is known.
function job(id, title, remark, progress, ...details) {
  return h("li", { "data-id": id },
    h("div", { class: "spread" }, h("strong", null, title), h("span", { class: "muted" }, remark)),
    progress !== undefined && h("progress", { value: progress.toFixed(3), "aria-label": title }),
    details);
}
