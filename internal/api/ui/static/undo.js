// The command that undoes the delete of many keys. Its times come from the nodes, because the viewer's clock may be wrong.

import { quote, send } from "./api.js";
import { h } from "./dom.js";
import { textOf } from "./path.js";
import { command } from "./widgets.js";

export const dateTolerance = 100; // milliseconds by which the dates of versions may be off
const pauseMax = 10_000; // milliseconds between two deletes that count as one mistake

// readKeeping returns the nodes' time, whether -keep covers all keys with a prefix, and whether any has a version.
// If the node does not tell, it returns null.
export async function readKeeping(prefix, signal) {
  try {
    const response = await send(`/_versions?prefix=${prefix}&limit=1`, { signal, timeout: 5000 });
    const now = Date.parse(response.headers.get("Estorajed-Time"));
    const coversAll = !Number.isNaN(Date.parse(response.headers.get("Estorajed-Kept-Since")));
    return now ? { now, coversAll, hasVersions: (await response.json()).versions.length > 0 } : null;
  } catch {
    return null;
  }
}

// latestDeletes finds the last run of deletes among versions. It returns {before}, a time at which all those keys had
// their values, or null if there are none.
export function latestDeletes(versions) {
  const times = versions.map((version) => [Date.parse(version.replaced), Date.parse(version.written)]).sort(([a], [b]) => b - a);
  if (times.length === 0) return null;
  let [first, lastWrite] = times[0];
  for (const [deleted, written] of times) {
    if (first - deleted > pauseMax || deleted <= lastWrite) break;
    [first, lastWrite] = [deleted, Math.max(lastWrite, written)];
  }
  return { before: Math.max(first - dateTolerance, lastWrite) };
}

// undoAdvice shows the command that returns a prefix to a time. A shell cannot take every prefix.
export function undoAdvice(prefix, time, purpose) {
  const text = textOf(prefix);
  if (text === null || text.includes("\0")) return null;
  const keys = text ? `-prefix${text.startsWith("-") ? "=" : " "}${quote(text)}` : "-all";
  return [
    h("p", null, `${purpose}, run this. It also undoes later changes here, so it lists them all and asks first.`),
    command(`estorajed restore -url ${quote(location.origin)} ${keys} -at ${new Date(time).toISOString()}`),
  ];
}
