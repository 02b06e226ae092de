// Earlier versions: those of one key, to compare and restore, and the deleted keys of a folder.

import { curl, getJSON, headerOptions, mayWrite, orNoAnswer, send } from "./api.js";
import { comparedBytesMax, comparison } from "./compare.js";
import { h } from "./dom.js";
import { bytes, count, countOf, dateTime } from "./format.js";
import { nameOf, urlOf } from "./path.js";
import { latestDeletes, undoAdvice } from "./undo.js";
import { textOf } from "./value.js";
import { ask, badge, button, command, notice, toast } from "./widgets.js";

const shownMax = 50; // versions of a key, and deleted keys of a folder
const searchedMax = 10_000; // versions in which deleted keys are looked for

const versionURL = (path, etag) => `/_versions${urlOf(path)}?etag=${etag.replaceAll('"', "")}`;

// readVersions returns a key's versions, newest first.
export async function readVersions(path, signal) {
  return (await getJSON(`/_versions${urlOf(path)}`, { signal })).versions.reverse();
}

// versionsPanel shows the versions of one key. act runs an action and shows its failure.
export function versionsPanel(path, { act, changed }) {
  let compared = null; // {etag, render}

  async function readText(version) {
    if (!version) return "";
    if (version.size > comparedBytesMax) return null;
    const response = await send(versionURL(path, version.etag));
    return textOf(new Uint8Array(await orNoAnswer(response.arrayBuffer())), true);
  }

  async function compare(version, current) {
    const texts = await Promise.all([readText(version), readText(current)]);
    compared = { etag: version.etag + current?.etag, render: comparison(...texts) };
  }

  // restore replaces only what the viewer has seen.
  async function restore(version, current) {
    const url = versionURL(path, version.etag);
    const headers = current ? { "If-Match": current.etag } : { "If-None-Match": "*" };
    const isSure = await ask({ title: "Restore this version?", confirm: "Restore" },
      h("p", { class: "name" }, h("bdi", null, nameOf(path))),
      h("p", { class: "muted" }, `The key gets its value of ${dateTime(version.written)} back.`, current && " Its present value is kept as a version."),
      command(curl(url, "-X", "POST", ...headerOptions(headers))));
    if (!isSure) return;
    await act(async () => {
      await send(url, { method: "POST", headers }).catch((error) => {
        if (error.status === 412) error.message = "The key has changed since you looked at it, so nothing was restored.";
        throw error;
      });
      toast("Restored ", h("bdi", null, nameOf(path)));
      changed();
    });
  }

  function row(version, current) {
    const by = (name) => (name ? ` by ${name}` : "");
    return h("li", { "data-id": version.etag },
      h("div", { class: "spread" },
        h("span", null, dateTime(version.written), h("span", { class: "muted" }, `${by(version.writer)}, ${bytes(version.size)}`)),
        version.current ? badge("ok", "current") : version.damaged ? badge("outage", "damaged") : h("div", { class: "actions" },
          button("Compare", null, () => act(() => compare(version, current))),
          mayWrite(path) && button("Restore", null, () => restore(version, current)))),
      version.deleted && h("p", { class: "muted" }, `Deleted ${dateTime(version.replaced)}${by(version.replaced_by)}`),
      compared?.etag === version.etag + current?.etag && compared.render());
  }

  function render(versions) {
    if (!versions?.some((version) => !version.current)) return null;
    const current = versions.find((version) => version.current);
    return [
      h("div", { class: "copies versions", "data-id": "versions" },
        h("h3", null, versions.length > shownMax ? `The latest ${shownMax} of ${count(versions.length)} versions` : "Versions"),
        h("ul", null, versions.slice(0, shownMax).map((version) => row(version, current)))),
      command(curl(`/_versions${urlOf(path)}`)),
    ];
  }

  return { render };
}

// deletedKeys finds the keys with a prefix that have versions but no value, and returns a function that shows them.
export async function deletedKeys(prefix, signal) {
  const { versions } = await getJSON(`/_versions?prefix=${prefix}&limit=${searchedMax}`, { signal });
  const latest = [...new Map(versions.map((version) => [version.path, version])).values()];
  const deleted = [];
  const gone = []; // also those that are not shown, and so not checked
  for (const version of latest.filter((version) => version.deleted)) {
    if (deleted.length < shownMax) {
      if ((await readVersions(version.path, signal))[0]?.current) continue; // it was written again
      deleted.push(version);
    }
    gone.push(version);
  }
  const undo = versions.length < searchedMax && latestDeletes(gone); // a part of the list may lack the first delete
  const isPartial = versions.length === searchedMax || deleted.length === shownMax;
  return () => notice("info",
    h("p", null, deleted.length > 0 ? `${countOf(deleted.length, "deleted key")} can be restored.` : "No deleted key here has a version.", isPartial && " There may be more: narrow the prefix."),
    undo && undoAdvice(prefix, undo.before, `To undo the deletes since ${dateTime(undo.before)}`),
    h("ul", { class: "deleted" }, deleted.map((version) => h("li", null,
      h("a", { href: `#keys?prefix=${prefix}&key=${version.path}` }, h("bdi", null, nameOf(version.path))),
      h("span", { class: "muted" }, ` ${dateTime(version.replaced)}`, version.replaced_by && ` by ${version.replaced_by}`)))));
}
