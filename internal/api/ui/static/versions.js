// Earlier versions: those of one key, to compare and restore, and the deleted keys of a folder.

import { curl, getJSON, headerOptions, mayWrite, orNoAnswer, send } from "./api.js";
import { h } from "./dom.js";
import { bytes, count, countOf, dateTime } from "./format.js";
import { nameOf, urlOf } from "./path.js";
import { textOf } from "./value.js";
import { ask, badge, button, command, notice, toast } from "./widgets.js";

const shownMax = 50; // versions of a key, and deleted keys of a folder
const searchedMax = 10_000; // versions in which deleted keys are looked for
const comparedBytesMax = 1 << 20;
const comparedCellsMax = 16e6; // the product of the two texts' differing lines
const context = 2; // equal lines around a difference

const versionURL = (path, etag) => `/_versions${urlOf(path)}?etag=${etag.replaceAll('"', "")}`;

// readVersions returns a key's versions, newest first.
export async function readVersions(path, signal) {
  return (await getJSON(`/_versions${urlOf(path)}`, { signal })).versions.reverse();
}

// versionsPanel shows the versions of one key. act runs an action and shows its failure.
export function versionsPanel(path, { act, changed }) {
  let compared = null; // {etag, content}

  async function readText(version) {
    if (!version) return "";
    if (version.size > comparedBytesMax) return null;
    const response = await send(versionURL(path, version.etag));
    return textOf(new Uint8Array(await orNoAnswer(response.arrayBuffer())), true);
  }

  async function compare(version, current) {
    const texts = await Promise.all([readText(version), readText(current)]);
    compared = { etag: version.etag + current?.etag, content: texts.includes(null) ? null : differences(...texts.map((text) => (text ? text.split("\n") : []))) };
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
      compared?.etag === version.etag + current?.etag && comparison(compared.content));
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

// differences returns [mark, line] for each line of both texts, by their longest common subsequence.
function differences(before, after) {
  let start = 0;
  let end = 0;
  const shorter = Math.min(before.length, after.length);
  while (start < shorter && before[start] === after[start]) start++;
  while (start + end < shorter && before.at(-1 - end) === after.at(-1 - end)) end++;
  const [a, b] = [before, after].map((lines) => lines.slice(start, lines.length - end));
  if (a.length * b.length > comparedCellsMax) return null;
  const common = Array.from({ length: a.length + 1 }, () => new Uint16Array(b.length + 1));
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) common[i][j] = a[i] === b[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
  }
  const lines = before.slice(0, start).map((line) => [" ", line]);
  for (let i = 0, j = 0; i < a.length || j < b.length; ) {
    if (a[i] === b[j]) lines.push([" ", a[i++]]), j++;
    else if (i < a.length && (j === b.length || common[i + 1][j] >= common[i][j + 1])) lines.push(["-", a[i++]]);
    else lines.push(["+", b[j++]]);
  }
  return lines.concat(before.slice(before.length - end).map((line) => [" ", line]));
}

function comparison(lines) {
  if (!lines) return h("p", { class: "muted" }, `Only texts up to ${bytes(comparedBytesMax)} are compared here, and only if a few thousand lines differ at most.`);
  const isShown = (i) => lines.slice(Math.max(i - context, 0), i + context + 1).some(([mark]) => mark !== " ");
  if (lines.every(([mark]) => mark === " ")) return h("p", { class: "muted" }, "The texts are equal.");
  const line = ([mark, text], i) => (isShown(i) ? h({ "-": "del", "+": "ins", " ": "span" }[mark], null, `${mark} ${text}\n`) : (i === 0 || isShown(i - 1)) && h("span", { class: "muted" }, "…\n"));
  return [
    h("pre", { class: "preview", tabindex: 0, role: "group", "aria-label": "Differences" }, lines.map(line)),
    h("p", { class: "muted" }, "Lines with - are only in this version, and lines with + only in the present value."),
  ];
}

// deletedKeys finds the keys with a prefix that have versions but no value, and returns a function that shows them.
export async function deletedKeys(prefix, signal) {
  const { versions } = await getJSON(`/_versions?prefix=${prefix}&limit=${searchedMax}`, { signal });
  const latest = [...new Map(versions.map((version) => [version.path, version])).values()];
  const deleted = [];
  for (const version of latest.filter((version) => version.deleted)) {
    if (deleted.length < shownMax && !(await readVersions(version.path, signal))[0]?.current) deleted.push(version); // it may have been written again
  }
  const isPartial = versions.length === searchedMax || deleted.length === shownMax;
  return () => notice("info",
    h("p", null, deleted.length > 0 ? `${countOf(deleted.length, "deleted key")} can be restored.` : "No deleted key here has a version.", isPartial && " There may be more: narrow the prefix."),
    h("ul", { class: "deleted" }, deleted.map((version) => h("li", null,
      h("a", { href: `#keys?prefix=${prefix}&key=${version.path}` }, h("bdi", null, nameOf(version.path))),
      h("span", { class: "muted" }, ` ${dateTime(version.replaced)}`, version.replaced_by && ` by ${version.replaced_by}`)))));
}
