// The parts that all views share.

import { h, patch, svg } from "./dom.js";

const circle = "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18z";
const sheet = "M6 3h8l5 5v13H6zM14 3v5h5";

// Each severity has a shape of its own, so that none is told by colour alone.
const icons = {
  ok: `${circle}M8 12.5l3 3 5-6`,
  warning: "M12 3.5l10 17H2zM12 10v4.5M12 17.5v.01",
  outage: "M8.3 3h7.4L21 8.3v7.4L15.7 21H8.3L3 15.7V8.3zM9 9l6 6M15 9l-6 6",
  info: `${circle}M12 11v5.5M12 7.5v.01`,
  folder: "M3 5h6l2 3h10v11H3z",
  file: sheet,
  text: `${sheet}M9.5 13h6M9.5 17h4`,
  picture: "M3 5h18v14H3zM3 16l5-5 5 5 3-3 5 5M15.5 9v.01",
  clock: `${circle}M12 7v5l3 2`,
  copy: "M9 9h11v11H9zM15 5V4H4v11h1",
  upload: "M12 16V4M7 9l5-5 5 5M4 20h16",
  download: "M12 4v12M7 11l5 5 5-5M4 20h16",
  edit: "M4 20l1-4L16 5l3 3L8 19zM14 7l3 3",
  trash: "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13",
  plus: "M12 5v14M5 12h14",
  close: "M6 6l12 12M18 6L6 18",
  previous: "M14 6l-6 6 6 6",
  next: "M10 6l6 6-6 6",
  search: "M10.5 4a6.5 6.5 0 1 0 0 13 6.5 6.5 0 0 0 0-13zM15.5 15.5L20 20",
  lock: "M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3",
  theme: `${circle}M12 3v18M12 8h8M12 12h9M12 16h8`,
};

export function icon(name) {
  return svg("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": "true" }, svg("path", { d: icons[name] }));
}

export function button(label, symbol, onclick, attributes) {
  return h("button", { type: "button", "data-id": label, onclick, ...attributes }, symbol && icon(symbol), label);
}

export function iconButton(label, symbol, onclick) {
  return h("button", { type: "button", class: "quiet", "data-id": label, title: label, "aria-label": label, onclick }, icon(symbol));
}

export function badge(severity, text) {
  return h("span", { class: `badge ${severity}` }, icon(severity), text);
}

export function notice(severity, ...content) {
  return h("div", { class: `notice ${severity}`, role: severity === "info" ? null : "alert" }, icon(severity), h("div", null, content));
}

export function failure(error) {
  return notice("outage", h("p", null, error.message), error.traceID && h("p", { class: "muted" }, "Trace ", h("code", null, error.traceID)));
}

export function card(title, remark, ...content) {
  return h("section", { class: "card", "data-id": title, "aria-label": title },
    h("header", null, h("h2", null, title), remark && h("span", { class: "muted" }, remark)),
    content);
}

export function placeholder(symbol, title, ...content) {
  return h("div", { class: "placeholder" }, icon(symbol), h("h2", null, title), content);
}

// table lays out rows of {id, cells, class}. Each cell repeats its column's name, for the layout on a phone.
export function table(name, columns, rows) {
  return h("table", { class: name },
    h("thead", null, h("tr", null, columns.map((column) => h("th", { scope: "col", class: column.class }, column.name)))),
    h("tbody", null, rows.map((row) => h("tr", { "data-id": row.id, class: row.class },
      row.cells.map((cell, i) => h("td", { class: columns[i].class, "data-label": columns[i].name }, cell))))));
}

export function twoLines(first, second) {
  return [h("div", null, first), second && h("div", { class: "muted" }, second)];
}

// command shows a line for the terminal, with a button that copies it.
export function command(text) {
  return h("div", { class: "command" },
    h("code", null, text),
    iconButton("Copy the command", "copy", (event) => copy(event.currentTarget.previousSibling)));
}

// copy copies an element's text. The clipboard API exists only over TLS and on loopback, so the selection is copied.
export function copy(element) {
  getSelection().selectAllChildren(element);
  toast(document.execCommand("copy") ? "Copied" : "The text is selected: copy it now");
}

let toastTimer;

export function toast(...content) {
  const element = document.getElementById("toast");
  patch(element, h("div", null, content));
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => patch(element), 4000);
}

// ask shows a modal dialog. It resolves to the dialog's form if that is submitted, and to null otherwise.
export function ask({ title, confirm, dangerous }, ...content) {
  return new Promise((resolve) => {
    const submit = (event) => {
      event.preventDefault();
      resolve(event.target);
      dialog.close();
    };
    const closed = () => {
      resolve(null);
      dialog.remove();
    };
    const dialog = h("dialog", { "aria-label": title, onclose: closed },
      h("form", { onsubmit: submit },
        h("h2", null, title),
        content,
        h("div", { class: "actions" },
          button("Cancel", null, () => dialog.close(), { autofocus: dangerous }),
          h("button", { class: dangerous ? "danger" : "primary" }, confirm))));
    document.body.append(dialog);
    dialog.showModal();
  });
}
