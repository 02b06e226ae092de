// The comparison of two versions of a text.

import { h } from "./dom.js";
import { bytes } from "./format.js";
import { indentJSON } from "./value.js";

export const comparedBytesMax = 1 << 20;
const editsMax = 5000; // lines that differ; the memory grows with their square
const context = 2; // equal lines around a difference

// comparison returns a function that shows how two texts differ. A value that is no text is null. JSON is indented
// first, because programs often write it as one line.
export function comparison(before, after) {
  const remark = (text) => h("p", { class: "muted" }, text);
  const linesOf = (text) => (text ? (indentJSON(text)?.join("") ?? text).split("\n") : []);
  const lines = before !== null && after !== null && differences(linesOf(before), linesOf(after));
  if (!lines) return () => remark(`Only texts up to ${bytes(comparedBytesMax)} are compared here, and only if a few thousand lines differ at most.`);
  if (lines.every(([mark]) => mark === " ")) return () => remark(before === after ? "The texts are equal." : "The JSON differs only in its white space.");
  const isShown = (i) => lines.slice(Math.max(i - context, 0), i + context + 1).some(([mark]) => mark !== " ");
  const shown = lines.flatMap((line, i) => (isShown(i) ? [line] : i === 0 || isShown(i - 1) ? [null] : []));
  const draw = (line) => (line ? h({ "-": "del", "+": "ins", " ": "span" }[line[0]], null, `${line.join(" ")}\n`) : h("span", { class: "muted" }, "…\n"));
  return () => [
    h("pre", { class: "preview", role: "group", "aria-label": "Differences" }, shown.map(draw)),
    remark("Lines with - are only in this version, and lines with + only in the present value."),
  ];
}

// differences returns [mark, line] for each line of both texts, or null if too many differ.
// Source: Myers, An O(ND) Difference Algorithm and Its Variations, 1986.
function differences(a, b) {
  if (a.length === 0 || b.length === 0) return [...a.map((line) => ["-", line]), ...b.map((line) => ["+", line])];
  const reach = []; // reach[d][n] is how many lines of a are passed after d edits, of which n are deletes
  const inserts = (d, n) => n === 0 || (n < d && reach[d - 1][n - 1] < reach[d - 1][n]);
  const start = (d, n) => (d === 0 ? 0 : inserts(d, n) ? reach[d - 1][n] : reach[d - 1][n - 1] + 1);
  const walkBack = (d, n) => {
    const lines = [];
    for (; d >= 0; d--) {
      const x = start(d, n);
      for (let i = reach[d][n]; i > x; i--) lines.push([" ", a[i - 1]]);
      if (d > 0 && inserts(d, n)) lines.push(["+", b[x + d - 2 * n - 1]]);
      else if (d > 0) lines.push(["-", a[x - 1]]), n--;
    }
    return lines.reverse();
  };
  for (let d = 0; d <= editsMax; d++) {
    reach.push(new Int32Array(d + 1));
    for (let n = 0; n <= d; n++) {
      let x = start(d, n);
      while (x < a.length && a[x] === b[x + d - 2 * n]) x++;
      reach[d][n] = x;
      if (x === a.length && x + d - 2 * n === b.length) return walkBack(d, n);
    }
  }
  return null;
}
