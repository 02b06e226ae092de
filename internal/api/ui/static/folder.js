// Sizes of folders, their deleted keys, and deleting a folder. All list what lies below it, so they run only when the viewer asks.

import { APIError, orNoAnswer, quote, send } from "./api.js";
import { h } from "./dom.js";
import { bytes, clock, count, countOf } from "./format.js";
import { isReserved, nameOf, textOf, urlOf } from "./path.js";
import { dateTolerance, readKeeping, undoAdvice } from "./undo.js";
import { deletedKeys } from "./versions.js";
import { ask, button, command, failure, notice, toast } from "./widgets.js";

const deletesMax = 100_000; // keys whose versions the page remembers
const deletesAtOnce = 4; // a browser opens six connections, and the polls need some
const drawInterval = 250;

// entriesOf yields the keys with a prefix, in batches as they arrive. The JSON list has a line for each.
async function* entriesOf(prefix, signal) {
  const response = await send(`/_keys?prefix=${prefix}`, { headers: { Accept: "application/json" }, signal, timeout: 0 });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ""; ; ) {
    const { value, done } = await orNoAnswer(reader.read());
    if (done) throw new APIError(0, ""); // the list was cut off
    const lines = (rest + value).split("\n");
    rest = lines.pop();
    yield lines.filter((line) => line.startsWith('{"key"')).map((line) => JSON.parse(line.replace(/,\s*$/, "")));
    if (lines.includes("]}")) return;
  }
}

const describe = (sum) => `${countOf(sum.keys, "key")} (${bytes(sum.bytes)})`;

function add(sum, entry) {
  sum.keys++;
  sum.bytes += entry.size ?? 0;
}

// folderTools does one job at a time for the keys with a prefix. close stops it.
export function folderTools(prefix, { draw, changed }) {
  let job = null; // {controller, text}, while one runs
  let sizes = null; // {total, folders, time}
  let outcome = null; // returns the notice that the latest job has left

  async function run(work) {
    const controller = new AbortController();
    job = { controller, text: "Counting…" };
    outcome = null;
    draw();
    const timer = setInterval(draw, drawInterval);
    await work(controller.signal).catch((error) => controller.signal.aborted || (outcome = () => failure(error)));
    controller.abort();
    clearInterval(timer);
    job = null;
    draw();
  }

  // measure keeps sums only for the folders that are shown, so its memory does not grow with the list.
  async function measure(shown, signal) {
    const total = { keys: 0, bytes: 0 };
    const folders = new Map(shown.map((path) => [path, { keys: 0, bytes: 0 }]));
    for await (const batch of entriesOf(prefix, signal)) {
      for (const entry of batch) {
        add(total, entry);
        const sum = folders.get(entry.path.slice(0, entry.path.indexOf("/", prefix.length) + 1));
        if (sum) add(sum, entry);
      }
      job.text = `Counting: ${describe(total)} so far`;
    }
    sizes = { total, folders, time: Date.now() };
  }

  async function remove(signal) {
    const total = { keys: 0, bytes: 0 };
    const versions = [];
    const text = textOf(prefix);
    const inTerminal = () => text !== null && command(`estorajed delete -url ${quote(location.origin)} -prefix ${quote(text)}`);
    for await (const batch of entriesOf(prefix, signal)) {
      for (const entry of batch) {
        if (!entry.path.startsWith(prefix) || isReserved(entry.path)) throw new Error("The node listed a key outside this folder. Nothing was deleted.");
        add(total, entry);
        versions.push({ path: entry.path, etag: entry.etag });
      }
      job.text = `Counting: ${describe(total)} so far`;
      if (total.keys > deletesMax) {
        outcome = () => notice("info", h("p", null, `This folder has more than ${count(deletesMax)} keys. Delete it from a terminal:`), inTerminal());
        return;
      }
    }
    job.text = `Counted ${describe(total)}`;
    const restorable = (await readKeeping(prefix, signal))?.coversAll ? "They are under -keep, so they can be restored." : "Only keys under -keep can be restored.";
    const isSure = await ask({ title: "Delete this folder?", confirm: `Delete ${countOf(total.keys, "key")}`, dangerous: true },
      h("p", { class: "name" }, h("bdi", null, nameOf(prefix))),
      h("p", { class: "muted" }, `This removes ${describe(total)} from all nodes. ${restorable} Keys that were written after this count stay.`),
      inTerminal());
    if (isSure && !signal.aborted) await deleteVersions(versions, signal);
  }

  async function deleteVersions(versions, signal) {
    const all = countOf(versions.length, "key");
    let deleted = 0;
    let kept = 0;
    let failed = null;
    const deleteOne = async ({ path, etag }) => {
      // A damaged key has no version, so a delete could hit a newer write.
      const error = etag ? await send(urlOf(path), { method: "DELETE", headers: { "If-Match": etag } }).then(() => null, (error) => error) : { status: 412 };
      if (!error) deleted++;
      else if (error.status === 412) kept++;
      else failed = error;
      job.text = `Deleting: ${count(deleted)} of ${all}`;
    };
    const before = await readKeeping(prefix, signal);
    await new Promise((resolve) => setTimeout(resolve, dateTolerance)); // so that each delete is dated after that time
    await Promise.all(Array.from({ length: deletesAtOnce }, async () => {
      while (versions.length > 0 && !failed && !signal.aborted) await deleteOne(versions.pop());
    }));
    const done = `Deleted ${count(deleted)} of ${all}.`;
    const isKept = before && deleted > 0 && (before.coversAll || (await readKeeping(prefix))?.hasVersions);
    const undo = () => isKept && undoAdvice(prefix, before.now, before.coversAll ? "To undo this" : "To undo this for the keys under -keep");
    if (failed) outcome = () => notice("outage", h("p", null, `${done} ${failed.message}`), undo());
    else if (kept > 0) outcome = () => notice("info", h("p", null, `${done} Left alone, as changed since the count or damaged: ${countOf(kept, "key")}.`), undo());
    else if (isKept) outcome = () => notice("info", h("p", null, done), undo());
    else toast(done);
    sizes = null;
    changed();
  }

  const deletedButton = () => button("Deleted keys", "clock", () => run(async (signal) => (outcome = await deletedKeys(prefix, signal))));

  function render(entries, mayDelete) {
    const shown = entries.filter((entry) => entry.folder).map((entry) => entry.path);
    return h("div", { class: "spread pager tools", "data-id": "tools" },
      h("span", { class: "muted" }, job?.text ?? (sizes && `In all ${describe(sizes.total)}, counted at ${clock(sizes.time)}`)),
      h("div", { class: "actions" }, job ? button("Stop", "close", () => job.controller.abort()) : [
        deletedButton(),
        button("Count sizes", "folder", () => run((signal) => measure(shown, signal))),
        mayDelete && button("Delete folder", "trash", () => run(remove)),
      ]));
  }

  return { render, deletedButton, outcome: () => outcome?.(), sizeOf: (path) => sizes?.folders.get(path), close: () => job?.controller.abort() };
}
