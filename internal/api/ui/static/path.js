// A key may hold any bytes. So the page keeps it as a path: percent-encoded, exactly as /_keys writes it. A path has
// only the characters A-Z a-z 0-9 - . _ ~ / and %, which makes it safe in a URL and in a shell.

const hex = (byte) => byte.toString(16).toUpperCase().padStart(2, "0");

export function pathOf(text) {
  return Array.from(new TextEncoder().encode(text), encodeByte).join("");
}

function encodeByte(byte) {
  const character = String.fromCharCode(byte);
  return /[\w.~/-]/.test(character) ? character : `%${hex(byte)}`;
}

// canonical turns a path from the address bar, where anything may stand, into the one path of its key.
export function canonical(text) {
  return text.replace(/%([0-9a-f]{2})|[^]/giu, (match, digits) => (digits ? encodeByte(parseInt(digits, 16)) : pathOf(match)));
}

// The encoded bytes of one character, if they are well-formed UTF-8, and otherwise a single byte.
const encodedCharacter = /%[CD].%[89AB].|%E.(?:%[89AB].){2}|%F.(?:%[89AB].){3}|%../g;

// nameOf returns a path as text for people. Bytes that are not UTF-8 are escaped. So are characters that cannot be
// seen or that reorder text, because they could make one key look like another.
export function nameOf(path) {
  return path.replace(encodedCharacter, (encoded) => {
    const text = textOf(encoded);
    return text === null || /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u.test(text) ? encoded.replaceAll("%", "\\x") : text;
  });
}

// textOf returns the exact text of a path, or null if it is not UTF-8.
export function textOf(path) {
  try {
    return decodeURIComponent(path);
  } catch {
    return null;
  }
}

// folderOf returns a path up to and including its last slash.
export function folderOf(path) {
  return path.slice(0, path.lastIndexOf("/") + 1);
}

// urlOf returns the URL path of a key. Browsers and curl resolve dot segments, and 'curl -T' extends a URL that ends
// with a slash. Encoding the slashes of such a key prevents both.
export function urlOf(path) {
  return `/${/(^|\/)\.{0,2}(\/|$)/.test(path) ? path.replaceAll("/", "%2F") : path}`;
}

// isReserved reports whether a path belongs to the daemon. The page must not take an endpoint for a key: one of them
// removes nodes.
export function isReserved(path) {
  return path === "metrics" || path.startsWith("_");
}

// isDotSegment reports whether the whole key is "." or "..". No URL in a browser can name these two.
export function isDotSegment(path) {
  return path === "." || path === "..";
}

// adviceOn returns a sentence if a prefix is most likely a mistake. The words are those of the commands.
export function adviceOn(prefix) {
  const meant = nameOf(prefix.replace(/^\/+/, "").split("%2A")[0]);
  if (prefix.startsWith("/")) return `Keys have no leading slash: write the prefix as "${meant}".`;
  return prefix.includes("%2A") && `A prefix has no wildcards: write it as "${meant}".`;
}
