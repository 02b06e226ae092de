// The panel of one key: its value, its versions, its copies, and what can be done with it.

import { curl, fileOptions, headerOptions, mayRead, mayWrite, orNoAnswer, send } from "./api.js";
import { h } from "./dom.js";
import { Draft, drafts, isEditable } from "./draft.js";
import { bytes, count, dateTime, duration, none } from "./format.js";
import { folderOf, isDotSegment, isReserved, nameOf, urlOf } from "./path.js";
import { Poller } from "./poll.js";
import { isLong, preview, readCopies, readValue } from "./value.js";
import { readVersions, versionsPanel } from "./versions.js";
import { ask, badge, button, command, failure, iconButton, notice, placeholder, toast } from "./widgets.js";

// startDraft makes the key's panel open with an editor for a new value.
export function startDraft(path) {
  if (!drafts.has(path)) drafts.set(path, new Draft(path, null));
}

// The panel calls changed after a write or delete, and leave to be closed.
export function keyPanel(path, { draw, changed, leave }) {
  const url = urlOf(path);
  const fileName = fileNameOf(path);
  let value; // undefined until it is read; null if the key has none
  let placement = null;
  let versions = null;
  const history = versionsPanel(path, { act, changed });
  let readError = null;
  let actionError = null;
  let isBusy = false;
  let isOpen = true;
  let showsAll = false; // of a long value

  // The copies are worth most when the value cannot be read, so each is shown without the other.
  const isReadable = () => !isDotSegment(path) && !isReserved(path) && mayRead(path);
  const load = async (signal) => (isReadable() ? Promise.allSettled([readValue(path, value, signal), readCopies(path, signal), readVersions(path, signal)]) : [{}, {}, {}]);
  const poller = new Poller(load, ([read, located, listed]) => {
    [value, readError, placement, versions] = [read.value, read.reason, located.value, listed.value];
    drafts.get(path)?.follow(value);
    draw();
  });

  async function act(action) {
    [isBusy, actionError] = [true, null];
    const running = action().catch((error) => (actionError = error));
    draw();
    await running;
    isBusy = false;
    poller.refresh();
    draw();
  }

  async function download() {
    const response = await send(url, { timeout: 0 });
    // The neutral type keeps the browser from ever showing the file in the page's origin.
    const href = URL.createObjectURL(new Blob([await orNoAnswer(response.blob())], { type: "application/octet-stream" }));
    h("a", { href, download: fileName }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  }

  // remove deletes only the version that the viewer has seen.
  async function remove() {
    const headers = { "If-Match": value.etag };
    const isSure = await ask({ title: "Delete this key?", confirm: "Delete", dangerous: true },
      h("p", { class: "name" }, h("bdi", null, nameOf(path))),
      h("p", { class: "muted" }, `Its ${bytes(value.size)} are removed from all nodes. Only a key under -keep can be restored.`),
      command(curl(url, "-X", "DELETE", ...headerOptions(headers))));
    if (!isSure) return;
    await act(async () => {
      await send(url, { method: "DELETE", headers }).catch((error) => {
        if (error.status === 412) error.message = "The key has changed since you looked at it, so it was not deleted.";
        if (error.status === 0) error.message = "The node did not answer. The key may have been deleted.";
        throw error;
      });
      toast("Deleted ", h("bdi", null, nameOf(path)));
      changed();
      if (isOpen) leave();
    });
  }

  function edit() {
    drafts.set(path, new Draft(path, value));
    actionError = null;
    draw();
    document.getElementById("editor").focus();
  }

  function endEdit() {
    drafts.delete(path);
    actionError = null;
    draw();
    if (isOpen) document.getElementById("key")?.focus();
  }

  async function save(draft) {
    await draft.save();
    value = undefined;
    toast("Saved ", h("bdi", null, nameOf(path)));
    changed();
    endEdit();
  }

  function editor(draft) {
    const isOutdated = !draft.isSaving && value !== undefined && value?.etag !== draft.base?.etag;
    const overwrite = () => {
      draft.rebase(value);
      act(() => save(draft));
    };
    return [
      h("textarea", { id: "editor", "data-id": draft.id, "aria-label": "Value", spellcheck: "false", rows: 10, readonly: draft.isSaving, oninput: ({ target }) => (draft.text = target.value) }, draft.text),
      isOutdated && notice("warning", value ? "The key has changed since you began. Your text is not saved. The key now holds:" : "The key was deleted, or has expired, since you began. Your text is not saved."),
      isOutdated && value && preview(value),
      h("div", { class: "actions", "data-id": "editing" },
        isOutdated ? button(value ? "Replace that with my text" : "Create it again", null, overwrite, { class: "danger" }) :
          button("Save", null, () => act(() => save(draft)), { class: "primary", disabled: draft.isSaving }),
        button("Discard my text", null, endEdit, { disabled: draft.isSaving })),
      command(draft.command()),
    ];
  }

  function viewer() {
    const toggle = () => {
      showsAll = !showsAll;
      draw();
    };
    return [
      h("div", { class: isLong(value) && !showsAll ? "stack clipped" : "stack" }, preview(value)),
      h("div", { class: "actions", "data-id": "viewing" },
        isLong(value) && button(showsAll ? "Show less" : "Show all", null, toggle, { "data-id": "toggle" }),
        button("Download", "download", () => act(download), { disabled: isBusy }),
        mayWrite(path) && isEditable(value) && button("Edit", "edit", edit),
        mayWrite(path) && button("Delete", "trash", remove, { class: "risky", disabled: isBusy })),
      command(curl(url, ...fileOptions("-o", fileName))),
    ];
  }

  function body() {
    if (isDotSegment(path)) return [notice("info", "A browser cannot name this key in a URL, but curl can."), command(curl(url))];
    if (isReserved(path)) return notice("info", "This is no key: the daemon reserves the name metrics, and all names that begin with _.");
    if (drafts.has(path) && mayWrite(path)) return editor(drafts.get(path));
    if (!mayRead(path)) return placeholder("lock", "This token may not read this key");
    if (readError) return failure(readError);
    if (value === undefined) return h("p", { class: "muted loading" }, "Reading…");
    return value ? viewer() : placeholder("file", "This key has no value", mayWrite(path) && button("Write one", "edit", edit));
  }

  function render() {
    const onkeydown = (event) => {
      if (event.key === "Escape" && !drafts.has(path)) leave();
    };
    return h("section", { id: "key", class: "card key", "data-id": path, tabindex: -1, "aria-label": "The open key", onkeydown },
      h("header", null, h("h2", { class: "name" }, h("bdi", null, nameOf(path))), iconButton("Close the key", "close", leave)),
      h("div", { class: "stack" },
        h("div", { class: "stack", "data-id": "body" }, body()),
        actionError && failure(actionError),
        value && facts(value, placement),
        history.render(versions),
        placement?.copies && [copies(placement, value), command(curl(`/_nodes${url}?copies=true`))]));
  }

  function close() {
    isOpen = false;
    poller.stop();
  }

  return { render, close };
}

function fileNameOf(path) {
  const name = nameOf(path.slice(folderOf(path).length));
  return name === "" || isDotSegment(name) || new Blob([name]).size > 255 ? "value" : name;
}

function facts({ type, size, etag, written, deadline }, placement) {
  const rows = [
    ["Type", type ?? none],
    ["Size", size < 1024 ? bytes(size) : `${bytes(size)} (${count(size)} bytes)`],
    ["Version", h("code", null, etag)],
    ["Written", written ? dateTime(written) : none],
    ["Expires", deadline ? `in ${duration(Math.max(deadline - Date.now(), 0) / 1000)}` : "never"],
    placement?.key_hash && ["Hash in logs", h("code", null, placement.key_hash)],
  ];
  return h("dl", null, rows.filter(Boolean).map(([name, content]) => [h("dt", null, name), h("dd", null, content)]));
}

function copies({ partition, copies }, value) {
  const state = (copy) => {
    if (copy.state === "unknown") return badge("outage", "no answer");
    if (copy.state === "damaged") return badge("outage", "damaged");
    if (copy.state !== "value") return badge(value ? "warning" : "info", copy.state === "none" ? "no copy" : "deleted");
    if (!value) return badge("info", "has a value");
    return copy.etag === value.etag ? badge("ok", "this version") : badge("warning", "another version");
  };
  return h("div", { class: "copies", "data-id": "copies" },
    h("h3", null, `Copies, in partition ${partition}`),
    h("ul", null, copies.map((copy) => h("li", null, h("div", { class: "spread" }, copy.node, state(copy)), copy.reason && h("p", { class: "muted" }, copy.reason)))));
}
