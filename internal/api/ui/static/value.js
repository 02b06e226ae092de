// Reads the beginning of a value, and shows it as text, JSON, a picture or bytes.

import { getJSON, orNoAnswer, send } from "./api.js";
import { h } from "./dom.js";
import { bytes } from "./format.js";
import { urlOf } from "./path.js";

const maxText = 256 << 10;
const maxPicture = 16 << 20;
const maxHighlighted = 64 << 10;
const dumpedBytes = 256;
const pictureType = /^image\/(png|jpeg|gif|webp|avif|bmp|x-icon|vnd\.microsoft\.icon|svg\+xml)(?=$|[ ;])/i;

// readValue returns a key's value, or null if there is none. If known has the current version, its content is kept.
export async function readValue(path, known, signal) {
  try {
    const { headers } = await send(urlOf(path), { method: "HEAD", signal });
    if (headers.get("ETag") === known?.etag) return { ...known, ...expiryOf(headers) };
    return await readContent(path, headers, signal);
  } catch (error) {
    if (error.status === 404) return null;
    if (error.status >= 400 && error.status !== 401) await send(urlOf(path), { headers: { Range: "bytes=0-0" }, signal }); // only a GET says why
    throw error;
  }
}

export function readCopies(path, signal) {
  return getJSON(`/_nodes${urlOf(path)}?copies=true`, { signal });
}

// The deadline is counted from the seconds that are left, so a wrong clock in the viewer's machine does not move it.
function expiryOf(headers) {
  const ttl = Number(headers.get("Estorajed-Ttl"));
  return { deadline: ttl ? Date.now() + 1000 * ttl : null };
}

// The key may change after the HEAD, so all that is returned comes from the one GET.
async function readContent(path, head, signal) {
  const limit = pictureType.test(head.get("Content-Type")) && head.get("Content-Length") <= maxPicture ? maxPicture : maxText;
  // A browser decodes a compressed value, which works only from its first byte to its last.
  const response = await send(urlOf(path), { headers: head.has("Content-Encoding") ? {} : { Range: `bytes=0-${limit - 1}` }, signal });
  const { headers } = response;
  const encoding = headers.get("Content-Encoding");
  const size = Number(headers.get("Content-Range")?.split("/")[1] ?? headers.get("Content-Length"));
  const reading = readAtMost(response, limit);
  const data = await (encoding ? reading.catch(() => null) : orNoAnswer(reading));
  const isWhole = data !== null && (encoding ? data.length < limit : data.length === size);
  const type = headers.get("Content-Type");
  const picture = isWhole && pictureType.test(type) ? await pictureURL(data, type.match(pictureType)[0]) : null;
  return {
    etag: headers.get("ETag"), written: headers.get("Last-Modified"), ...expiryOf(headers), type, encoding, size, isWhole, picture,
    text: data && data.length <= maxText ? textOf(data, isWhole) : null,
    head: data?.slice(0, dumpedBytes),
  };
}

async function readAtMost(response, limit) {
  const reader = response.body.getReader();
  const chunks = [];
  for (let length = 0; length < limit; ) {
    const { value, done } = await reader.read();
    if (done) break;
    chunks.push(value);
    length += value.length;
  }
  await reader.cancel();
  return new Uint8Array(await new Blob(chunks).slice(0, limit).arrayBuffer());
}

// textOf returns null unless the bytes are UTF-8 text. A byte order mark is kept, so that an edit keeps it too.
export function textOf(data, isWhole) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(data, { stream: !isWhole });
    return /[\0-\x08\x0e-\x1a]/.test(text) ? null : text;
  } catch {
    return null;
  }
}

// pictureURL returns a data: URL, or null if the browser cannot draw the picture. A blob: URL would have the page's
// origin, in which a script in an SVG could act once somebody opens it in a tab.
async function pictureURL(data, type) {
  const reader = new FileReader();
  reader.readAsDataURL(new Blob([data], { type }));
  await new Promise((resolve) => (reader.onloadend = resolve));
  const image = new Image();
  image.src = reader.result;
  return image.decode().then(() => reader.result, () => null);
}

export function preview(value) {
  const content = (label, ...children) => h("pre", { class: "preview", role: "group", "aria-label": label }, children);
  const remark = (text) => h("p", { class: "muted" }, text);
  const decoded = value.encoding && remark(`The value is stored with the encoding ${value.encoding}. A browser decodes it if it can; curl gets the stored bytes.`);
  if (value.picture) return [h("div", { class: "picture" }, h("img", { src: value.picture, alt: "The value, as a picture" })), decoded];
  if (!value.head) return decoded;
  if (value.size === 0) return remark("The value is empty.");
  if (value.text === null) return [content("First bytes", hexDump(value.head)), value.size > dumpedBytes && remark(`The first ${dumpedBytes} bytes.`), decoded];
  const json = value.isWhole && value.text.length <= maxHighlighted && highlightJSON(value.text);
  return [content("Value", json || value.text), !value.isWhole && remark(`The first ${bytes(maxText)}.`), decoded];
}

function hexDump(data) {
  const lines = [];
  for (let offset = 0; offset < data.length; offset += 8) {
    const row = [...data.subarray(offset, offset + 8)];
    const digits = row.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const letters = row.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : ".")).join("");
    lines.push(h("span", { class: "muted" }, offset.toString(16).padStart(4, "0")), `  ${digits.padEnd(23)}  ${letters}\n`);
  }
  return lines;
}

// isLong reports whether a value's preview may push all else out of sight.
export function isLong({ text, picture, size }) {
  return !picture && (text === null ? size > 80 : text.length > 600 || (indentJSON(text)?.join("") ?? text).split("\n").length > 12);
}

function highlightJSON(text) {
  return indentJSON(text, (token, kind) => h("span", { class: kind }, token));
}

// indentJSON returns the pieces of an indented object or array, and null for any other text. It works on the tokens,
// because parsing and printing would round large numbers and drop repeated names.
export function indentJSON(text, mark = (token) => token) {
  try {
    if (typeof JSON.parse(text) !== "object") return null;
  } catch {
    return null;
  }
  let depth = 0;
  const newline = () => `\n${"  ".repeat(Math.min(depth, 16))}`;
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/gs);
  return tokens.map((token, i) => {
    if (token === "{" || token === "[") depth++;
    if (token === "}" || token === "]") depth--;
    if (token === "{" || token === "[" || token === ",") return token + newline();
    if (token === "}" || token === "]") return newline() + token;
    if (token === ":") return ": ";
    return mark(token, tokens[i + 1] === ":" ? "name" : token[0] === '"' ? "string" : "literal");
  });
}
