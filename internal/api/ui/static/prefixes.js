// The table of the rules for prefixes. The node leaves out those that the token may not read.

import { h } from "./dom.js";
import { bytes, count, countOf, duration, none, percent } from "./format.js";
import { canonical, nameOf } from "./path.js";
import { card, table, twoLines } from "./widgets.js";

const columns = [{ name: "Prefix" }, { name: "Rules" }, { name: "Keys", class: "number" }, { name: "Quota" }, { name: "Hits", class: "number" }];

export function prefixesCard({ prefixes }) {
  if (!prefixes?.length) return null;
  return card("Prefixes", "one copy, in blocks of 4 KiB; hits since the nodes started", table("prefixes", columns, prefixes.map(row)));
}

function row(p) {
  const path = canonical(p.path);
  const reads = p.hits + p.misses;
  const rules = [p.expire_seconds && `expires after ${duration(p.expire_seconds)}`, p.renew && "reads renew", p.evict && "evicts", p.keep_seconds && `keeps versions for ${duration(p.keep_seconds)}`, p.public && "public"];
  return {
    id: path,
    cells: [
      h("a", { href: `#keys?prefix=${path}` }, h("bdi", null, nameOf(path) || "(other keys)")),
      rules.filter(Boolean).join(", ") || none,
      p.counted ? twoLines(count(p.keys), bytes(p.bytes)) : "not counted",
      quota(p),
      reads > 0 ? twoLines(percent(p.hits / reads), `of ${countOf(reads, "read")}`) : none,
    ],
  };
}

function quota({ quota_bytes: limit, quota_used_bytes: used = 0, counted, evict, refused, evictions }) {
  if (!limit) return none;
  if (!counted) return bytes(limit);
  const share = used / limit;
  const isTight = share > 1 || (!evict && share >= 0.9); // as in the verdict: a cache is meant to be nearly full
  const facts = [`${bytes(used)} of ${bytes(limit)}`, refused > 0 && `${count(refused)} refused`, evictions > 0 && `${count(evictions)} evicted`];
  return twoLines(h("progress", { value: share.toFixed(3), class: isTight && "warning", "aria-label": `${percent(share)} of the quota are used` }), facts.filter(Boolean).join(" · "));
}
