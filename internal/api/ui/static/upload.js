// Uploads files. An upload replaces a key only after the viewer has agreed. It goes on while other views are open.

import { curl, fileOptions, headerOptions, mayWrite, putFile, session } from "./api.js";
import { h } from "./dom.js";
import { bytes, count, countOf } from "./format.js";
import { isReserved, nameOf, pathOf, urlOf } from "./path.js";
import { badge, button, card, command, iconButton } from "./widgets.js";

const parallel = 3;
const maxShown = 8;

// An upload's state is one of these. The list shows them in this order.
const states = ["sending", "exists", "failed", "waiting", "stored"];

let uploads = [];
let queue = []; // the waiting ones, the next one last
let owner; // the name of the token that has seen the list
let sending = 0;
let isDrawDue = false;

addEventListener("beforeunload", (event) => {
  if (sending > 0) event.preventDefault();
});

// The callbacks are draw, and changed, which is called when the last file has been sent.
export function uploadFiles(folder, files, callbacks) {
  enqueue(files.map((file) => newUpload(folder, file.name, file, callbacks)));
}

// uploadDropped uploads files and whole folders. The browser hands them over only during the drop event.
export async function uploadDropped(folder, transfer, callbacks) {
  const items = [...transfer.items].filter((item) => item.kind === "file").map((item) => [item.webkitGetAsEntry(), item.getAsFile()]);
  const found = [];
  const visit = async (entry) => {
    const name = entry.fullPath.slice(1);
    try {
      if (entry.isFile) found.push(newUpload(folder, name, await new Promise((...settle) => entry.file(...settle)), callbacks));
      else for await (const child of childrenOf(entry)) await visit(child);
    } catch (error) {
      found.push({ ...newUpload(folder, name, null, callbacks), state: "failed", reason: `It cannot be read: ${error.message}` });
    }
  };
  for (const [entry, file] of items) {
    if (entry) await visit(entry);
    else found.push(newUpload(folder, file.name, file, callbacks));
  }
  enqueue(found);
}

async function* childrenOf(directory) {
  const reader = directory.createReader();
  for (let batch; (batch = await new Promise((...settle) => reader.readEntries(...settle))).length > 0; ) yield* batch;
}

function newUpload(folder, name, file, callbacks) {
  return { path: folder + pathOf(name), name, file, callbacks, state: "waiting", sent: 0, headers: { "If-None-Match": "*" } };
}

function enqueue(added) {
  uploads = uploads.concat(added);
  resume(added.filter((upload) => upload.state === "waiting"));
  added[0]?.callbacks.draw();
}

function resume(waiting) {
  for (const upload of waiting) upload.state = "waiting";
  queue = waiting.toReversed().concat(queue);
  while (sending < parallel && queue.length > 0) drain();
}

async function drain() {
  sending++;
  for (let upload; (upload = queue.pop()); ) {
    await transmit(upload);
    if (queue.length === 0) upload.callbacks.changed();
    drawSoon(upload);
  }
  sending--;
}

async function transmit(upload) {
  const limit = session.grants?.max_value_size;
  const obstacle = isReserved(upload.path) ? "The daemon reserves this name." : upload.file.size > limit && `A value has at most ${bytes(limit)}.`;
  if (obstacle) {
    Object.assign(upload, { state: "failed", reason: obstacle });
    return;
  }
  Object.assign(upload, { state: "sending", sent: 0, canceller: new AbortController() });
  const progress = (sent) => {
    upload.sent = sent;
    drawSoon(upload);
  };
  try {
    await putFile(urlOf(upload.path), upload.file, upload.headers, progress, upload.canceller.signal);
    upload.state = "stored";
  } catch (error) {
    const cause = upload.canceller.signal.aborted ? "Canceled." : error.message;
    upload.state = error.status === 412 ? "exists" : "failed";
    upload.reason = error.outcomeUnknown && upload.sent === upload.file.size ? `${cause} The file may have been stored.` : cause;
  }
}

function drawSoon({ callbacks }) {
  if (isDrawDue) return;
  isDrawDue = true;
  setTimeout(() => {
    isDrawDue = false;
    callbacks.draw();
  }, 100);
}

export function uploadsCard(draw) {
  if (owner !== session.grants.name) uploads = uploads.filter((upload) => mayWrite(upload.path));
  owner = session.grants.name;
  if (uploads.length === 0) return null;
  const [active, existing, failed, waiting, stored] = states.map((state) => uploads.filter((upload) => upload.state === state));
  const shown = [active, existing, failed, waiting, stored].flat().slice(0, maxShown);
  const action = (change) => () => {
    change();
    draw();
  };
  const replace = (chosen) => action(() => {
    for (const upload of chosen) upload.headers = {};
    resume(chosen);
  });
  const cancel = action(() => {
    for (const upload of queue.splice(0)) Object.assign(upload, { state: "failed", reason: "Canceled." });
    for (const upload of active) upload.canceller.abort();
  });
  const [first] = shown;
  const type = first.file?.type ? { "Content-Type": first.file.type } : {};
  return card("Uploads", `${count(stored.length)} of ${countOf(uploads.length, "file")} stored`,
    h("ul", { class: "uploads" }, shown.map((upload) => h("li", null,
      h("bdi", { class: "name" }, nameOf(upload.path)),
      h("span", { class: "muted" }, upload.file && bytes(upload.file.size)),
      h("div", { class: "outcome" }, outcome(upload, replace([upload])))))),
    uploads.length > maxShown && h("p", { class: "muted" }, `And ${count(uploads.length - maxShown)} more.`),
    h("div", { class: "toolbar" },
      command(curl(urlOf(first.path), ...headerOptions({ ...first.headers, ...type }), ...fileOptions("-T", first.name))),
      existing.length > 1 && button(`Replace all ${count(existing.length)}`, null, replace(existing), { class: "risky" }),
      active.length > 0 ? button("Cancel", null, cancel) : iconButton("Clear the list", "close", action(() => (uploads = [])))));
}

function outcome({ state, sent, file, reason, name, path }, replace) {
  if (state === "sending") return h("progress", { value: sent, max: file.size || 1, "aria-label": `Sending ${name}` });
  if (state === "exists") return [badge("warning", "the key exists"), button("Replace", null, replace, { class: "risky", "data-id": path })];
  if (state === "failed") return [badge("outage", "failed"), h("span", null, reason)];
  return state === "stored" ? badge("ok", "stored") : h("span", { class: "muted" }, "waiting");
}
