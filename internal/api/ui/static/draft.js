// A text that is being edited. It is saved only over the version that it began with, so nobody's change is lost.

import { curl, headerOptions, send } from "./api.js";
import { urlOf } from "./path.js";

// drafts holds the unsaved texts by path. They outlast the key's panel, and leaving the page asks first.
export const drafts = new Map();

addEventListener("beforeunload", (event) => {
  if ([...drafts.values()].some((draft) => draft.isChanged())) event.preventDefault();
});

// An editor knows only one kind of line end. A text with CR LF throughout gets these back; a mix would be changed.
export function isEditable({ text, isWhole, encoding }) {
  return text !== null && isWhole && !encoding && (!text.includes("\r") || !/[\r\n]/.test(text.replaceAll("\r\n", "")));
}

let lastID = 0;

export class Draft {
  id = ++lastID;
  #path;
  #original;
  #lineEnd;

  // base is the value that the draft replaces, or null for a new key.
  constructor(path, base) {
    this.#path = path;
    this.base = base;
    this.#lineEnd = base?.text.includes("\r\n") ? "\r\n" : "\n";
    this.text = this.#original = base?.text.replaceAll("\r\n", "\n") ?? "";
  }

  isChanged() {
    return this.text !== this.#original;
  }

  // A write replaces the type and the deadline too, so the old ones are sent along.
  #request() {
    const url = urlOf(this.#path);
    if (!this.base) return [url, { "If-None-Match": "*" }];
    const { etag, type, deadline } = this.base;
    const ttl = deadline ? `${Math.max(Math.round((deadline - Date.now()) / 1000), 1)}s` : "never";
    return [`${url}?ttl=${ttl}`, { "If-Match": etag, ...(type && { "Content-Type": type }) }];
  }

  command() {
    const [url, headers] = this.#request();
    return curl(url, ...headerOptions(headers), "-T", "FILE");
  }

  async save() {
    const [url, headers] = this.#request();
    try {
      await send(url, { method: "PUT", headers, body: new Blob([this.text.replaceAll("\n", this.#lineEnd)]) });
    } catch (error) {
      if (error.status === 412) error.message = "Nothing was written, because the key has changed.";
      else if (error.outcomeUnknown) error.message += " The text may have been saved. Saving again is safe.";
      throw error;
    }
  }
}
