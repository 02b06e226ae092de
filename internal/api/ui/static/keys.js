// The keys view: one page of a folder, and beside it the open key.
//
// The page is listed again every few seconds. A stream from /_watch would begin with every key below the prefix, which
// may be millions; a page costs the same in a store of any size.

import { curl, getJSON, mayRead, mayWrite, session } from "./api.js";
import { h } from "./dom.js";
import { folderTools } from "./folder.js";
import { bytes, count, countOf, dateTime, none } from "./format.js";
import { keyPanel, startDraft } from "./key.js";
import { adviceOn, canonical, folderOf, isReserved, nameOf, pathOf, textOf, urlOf } from "./path.js";
import { Poller } from "./poll.js";
import { uploadDropped, uploadFiles, uploadsCard } from "./upload.js";
import { ask, badge, button, command, failure, icon, notice, placeholder, table } from "./widgets.js";

const pageSize = 100;
const columns = [{ name: "Name" }, { name: "Size", class: "number" }, { name: "Type", class: "type" }, { name: "Written", class: "written" }];

// A place is what the address says: {prefix, after, key}, each as a path.
function placeOf(query) {
  const parameter = (name) => canonical(query.split("&").find((pair) => pair.startsWith(`${name}=`))?.slice(name.length + 1) ?? "");
  return { prefix: parameter("prefix"), after: parameter("after"), key: parameter("key") };
}

function queryOf(parameters) {
  const pairs = Object.entries(parameters).filter(([, value]) => value).map(([name, value]) => `${name}=${value}`);
  return pairs.length > 0 ? `?${pairs.join("&")}` : "";
}

const linkTo = (place) => `#keys${queryOf(place)}`;
const listURL = ({ prefix, after }, limit) => `/_keys${queryOf({ prefix, delimiter: "/", after, limit })}`;

export function keysView(draw) {
  let place = {};
  let entries = null; // the page, and one more entry if another page follows
  let problem = null;
  let poller = null;
  let panel = null;
  let tools = null;
  let isDragging = false;
  let filterTimer;
  const previous = new Map(); // the link of a page -> 'after' of the page before it; a list runs only forwards

  const go = (target) => (location.hash = linkTo(target));
  const changed = () => poller.refresh();
  const filterText = () => textOf(place.prefix.slice(folderOf(place.prefix).length)) ?? "";

  function navigate(query) {
    const before = place;
    place = placeOf(query);
    if (place.prefix !== before.prefix || place.after !== before.after) {
      poller?.stop();
      tools?.close();
      tools = folderTools(place.prefix, { draw, changed });
      entries = problem = null;
      const url = listURL(place, pageSize + 1);
      poller = new Poller(async (signal) => (session.grants.read.length > 0 ? getJSON(url, { signal }) : { keys: [] }), (result, error) => {
        [entries, problem] = [result?.keys, error];
        draw();
      });
    }
    if (place.key !== before.key) {
      panel?.close();
      panel = place.key ? keyPanel(place.key, { draw, changed, leave: () => go({ ...place, key: "" }) }) : null;
    }
    queueMicrotask(() => afterNavigation(before));
  }

  // afterNavigation keeps a keyboard's focus where the viewer goes on, and the filter in step with the address.
  function afterNavigation(before) {
    const filter = document.getElementById("filter");
    if (!filter || (document.activeElement === filter && folderOf(place.prefix) === folderOf(before.prefix ?? ""))) return;
    filter.value = filterText();
    if (place.key && place.key !== before.key) document.getElementById("key").focus();
    else if (before.key && !place.key) document.querySelector(`tr[data-id="${before.key}"] a`)?.focus();
    else if (before.prefix !== undefined && document.activeElement !== filter) document.getElementById("folder").focus();
  }

  function close() {
    clearTimeout(filterTimer);
    poller.stop();
    tools.close();
    panel?.close();
  }

  function onFilter({ target }) {
    clearTimeout(filterTimer);
    filterTimer = setTimeout(() => location.replace(linkTo({ prefix: folderOf(place.prefix) + pathOf(target.value) })), 250);
  }

  async function newKey() {
    const folder = folderOf(place.prefix);
    const form = await ask({ title: "New key", confirm: "Write its value" },
      h("label", null, folder ? ["Name in ", h("bdi", null, nameOf(folder))] : "Name", h("input", { name: "key", required: true, autocomplete: "off", spellcheck: "false" })));
    if (!form) return;
    const key = folder + pathOf(form.elements.key.value);
    startDraft(key);
    go({ ...place, key });
  }

  function toolbar(folder, isWritable) {
    const chosen = ({ target }) => {
      uploadFiles(folder, [...target.files], { draw, changed });
      target.value = "";
    };
    return h("div", { class: "toolbar", "data-id": "toolbar" },
      breadcrumbs(folder),
      h("label", { class: "search" }, icon("search"),
        h("input", { id: "filter", type: "search", value: filterText(), placeholder: "Prefix", "aria-label": "Show names that begin with", autocomplete: "off", spellcheck: "false", oninput: onFilter })),
      isWritable && [
        button("New key", "plus", newKey),
        button("Upload", "upload", () => document.getElementById("files").click(), { class: "primary" }),
        h("input", { id: "files", type: "file", multiple: true, hidden: true, onchange: chosen }),
      ]);
  }

  function row(entry, folder) {
    const name = nameOf(entry.path.slice(folder.length)) || "(the key with this folder's name)";
    const isOpen = !entry.folder && entry.path === place.key;
    const href = linkTo(entry.folder ? { prefix: entry.path } : { ...place, key: entry.path });
    const sum = entry.folder && tools.sizeOf(entry.path);
    const expiry = entry.expires && h("span", { class: "muted", role: "img", title: `Expires ${dateTime(entry.expires)}`, "aria-label": "expires" }, icon("clock"));
    return {
      id: entry.path,
      class: isOpen ? "open" : null,
      cells: [
        h("a", { href, "aria-current": isOpen && "true", class: entry.folder ? "folder" : null }, icon(symbolOf(entry)), h("bdi", null, name), expiry),
        entry.damaged ? badge("outage", "damaged") : entry.folder ? sum && bytes(sum.bytes) : bytes(entry.size),
        entry.folder ? (sum ? countOf(sum.keys, "key") : "folder") : (entry.content_type ?? none),
        entry.written ? dateTime(entry.written) : "",
      ],
    };
  }

  function pager() {
    const hasNext = entries.length > pageSize;
    const before = previous.get(linkTo({ prefix: place.prefix, after: place.after }));
    const next = () => {
      const target = { prefix: place.prefix, after: entries[pageSize - 1].path };
      previous.set(linkTo(target), place.after);
      go(target);
    };
    const shown = Math.min(entries.length, pageSize);
    return h("div", { class: "spread pager" },
      h("span", { class: "muted" }, `${count(shown)} ${shown === 1 ? "entry" : "entries"}${hasNext ? ", and more follow" : ""}`),
      (hasNext || place.after) && h("div", { class: "actions" },
        button(before === undefined && place.after ? "First page" : "Previous", "previous", () => go({ prefix: place.prefix, after: before }), { disabled: !place.after }),
        button("Next", "next", next, { disabled: !hasNext })));
  }

  function listing(folder, isWritable) {
    const advice = adviceOn(place.prefix);
    if (problem) return [failure(problem), advice && notice("info", advice)];
    if (!entries) return h("p", { class: "muted loading" }, "Listing…");
    const mayDelete = folder && place.prefix === folder && mayRead(folder) && mayWrite(folder);
    if (entries.length > 0 || place.after) return [tools.render(entries, mayDelete), table("entries", columns, entries.slice(0, pageSize).map((entry) => row(entry, folder))), pager()];
    if (session.grants.read.length === 0) return placeholder("lock", "This token may read no keys");
    if (place.prefix !== folder || advice) return placeholder("search", "No key begins with that", advice ? h("p", null, advice) : tools.deletedButton());
    return placeholder("folder", "No keys here yet",
      isWritable && [h("p", null, "Drop files here, or write one from a terminal:"), command(curl(urlOf(`${folder}greeting`), "-d", "hello"))],
      tools.deletedButton());
  }

  function dropHandlers(folder) {
    const drag = (value) => (event) => {
      if (isDragging === value || !event.dataTransfer.types.includes("Files")) return;
      if (!value && event.type === "dragleave" && event.currentTarget.contains(event.relatedTarget)) return;
      isDragging = value;
      draw();
    };
    const ondrop = (event) => {
      uploadDropped(folder, event.dataTransfer, { draw, changed });
      drag(false)(event);
    };
    return { ondragover: drag(true), ondragleave: drag(false), ondrop };
  }

  function render() {
    const folder = folderOf(place.prefix);
    const { read, write } = session.grants;
    const isWritable = !isReserved(folder) && (mayWrite(folder) || write.some((prefix) => folderOf(prefix) === folder));
    return [
      toolbar(folder, isWritable),
      !folder && read.length > 0 && !read.includes("") && notice("info", `This token sees only the keys that begin with ${read.map(nameOf).join(" or ")}.`),
      uploadsCard(draw),
      tools.outcome(),
      h("div", { class: panel ? "browser split" : "browser", "data-id": "browser" },
        h("div", { class: "stack list" },
          h("section", { id: "folder", tabindex: -1, class: isDragging ? "card dropping" : "card", "aria-label": "Keys", ...(isWritable && dropHandlers(folder)) },
            listing(folder, isWritable)),
          command(curl(listURL(place, pageSize)))),
        panel?.render()),
    ];
  }

  return { navigate, render, close };
}

function breadcrumbs(folder) {
  const steps = [...folder.matchAll(/[^/]*\//g)].map((match) => [nameOf(match[0]), folder.slice(0, match.index + match[0].length)]);
  return h("nav", { class: "breadcrumbs", "aria-label": "Folders" },
    [["All keys", ""], ...steps].map(([name, prefix]) => h("a", { href: linkTo({ prefix }), "aria-current": prefix === folder && "location" }, h("bdi", null, name))));
}

function symbolOf({ folder, content_type: type = "", path }) {
  if (folder) return "folder";
  if (type.startsWith("image/") || /\.(png|jpe?g|gif|webp|svg)$/i.test(path)) return "picture";
  return /^text\/|json|xml|yaml/.test(type) || /\.(txt|md|json|ya?ml|conf)$/i.test(path) ? "text" : "file";
}
