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
  isSaving = false;
  #path;
  #kept = null; // the type and the lifetime of the latest base that was a value
  #original;
  #lineEnd;

  // base is the value that the draft replaces, or null for a new key.
  constructor(path, base) {
    this.#path = path;
    this.rebase(base);
    this.#lineEnd = base?.text.includes("\r\n") ? "\r\n" : "\n";
    this.text = this.#original = base?.text.replaceAll("\r\n", "\n") ?? "";
  }

  rebase(base) {
    this.base = base;
    if (base) this.#kept = { type: base.type, lifetime: base.deadline && base.deadline - Date.now() };
  }

  // follow takes the key's current value for the base if replacing it would lose nothing. A renewal gives the same text
  // a new version, and so does a save whose answer was lost.
  follow(current) {
    const isKnown = current?.isWhole && !current.encoding && [this.base?.text, this.#content()].includes(current.text);
    if (isKnown && !this.isSaving && current.etag !== this.base?.etag) this.rebase(current);
  }

  #content() {
    return this.text.replaceAll("\n", this.#lineEnd);
  }

  isChanged() {
    return this.text !== this.#original;
  }

  // A write replaces the type and the deadline too, so the old ones are sent along. A key that is gone gets the
  // time that it had left when the edit began.
  #request() {
    const url = urlOf(this.#path);
    const condition = this.base ? { "If-Match": this.base.etag } : { "If-None-Match": "*" };
    if (!this.#kept) return [url, condition];
    const { type, lifetime } = this.#kept;
    const left = this.base ? this.base.deadline - Date.now() : lifetime;
    const ttl = lifetime === null ? "never" : `${Math.max(Math.round(left / 1000), 1)}s`;
    return [`${url}?ttl=${ttl}`, { ...condition, ...(type && { "Content-Type": type }) }];
  }

  command() {
    const [url, headers] = this.#request();
    return curl(url, ...headerOptions(headers), "-T", "FILE");
  }

  async save() {
    const [url, headers] = this.#request();
    this.isSaving = true;
    try {
      await send(url, { method: "PUT", headers, body: new Blob([this.#content()]) });
    } catch (error) {
      if (error.status === 412) error.message = "Nothing was written, because the key has changed.";
      else if (error.outcomeUnknown) error.message += " The text may have been saved. Saving again is safe.";
      throw error;
    } finally {
      this.isSaving = false;
    }
  }
}
