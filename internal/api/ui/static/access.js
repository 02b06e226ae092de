// The access view: the cluster's tokens and rules, each with the command that changes it.

import { getJSON, quote, session } from "./api.js";
import { h } from "./dom.js";
import { dateTime } from "./format.js";
import { canonical, nameOf } from "./path.js";
import { Poller } from "./poll.js";
import { badge, card, command, failure, placeholder, table, twoLines } from "./widgets.js";

const soon = 14 * 86_400_000; // as in the alert

export function accessView(draw) {
  let policy = null;
  let problem = null;
  const mayAsk = () => session.grants?.admin && session.grants.required;
  const poller = new Poller(async (signal) => (mayAsk() ? load(signal) : null), (result, error) => {
    [policy, problem] = [result, error];
    draw();
  });

  function render() {
    if (!mayAsk()) return hint("Tokens and rules need an admin token", "On a node, these commands need none.", "sudo estorajed tokens");
    if (problem?.status === 404) return hint("Each node has its own tokens and rules", "This moves them into the cluster, while it serves.", "sudo estorajed policy adopt");
    if (!policy) return problem && failure(problem);
    return [
      h("h1", null, "Tokens and rules"),
      card("Tokens", "a secret is shown only when its token is made",
        table("access", [{ name: "Token" }, { name: "Expires" }, { name: "Last use" }, { name: "Grants" }, { name: "To revoke it" }], policy.tokens.map(tokenRow)),
        h("p", { class: "muted" }, "To add a token:"), command("estorajed token team -read=team/ -write=team/ -ttl 90d")),
      card("Rules", policy.rules.length > 0 ? "edit a line, and run it" : "no prefix has one",
        policy.rules.length > 0 && table("access", [{ name: "Prefix" }, { name: "To change its rules" }, { name: "To remove them" }], policy.rules.map(ruleRow)),
        h("p", { class: "muted" }, "To add a rule:"), command("estorajed rule -expire team/=30d -quota team/=10GiB")),
      h("footer", null, command("estorajed policy")),
    ];
  }

  return { render, close: () => poller.stop() };
}

// An older node, or a balancer with older settings, tells no last uses.
async function load(signal) {
  const [policy, uses] = await Promise.all([getJSON("/_policy?format=json", { signal }), getJSON("/_tokens", { signal }).catch(() => null)]);
  const byName = new Map(uses?.tokens.map((use) => [use.name, use]));
  return { ...policy, tokens: policy.tokens.map((token) => ({ ...token, use: byName.get(token.name) })) };
}

function hint(title, text, line) {
  return h("section", { class: "card" }, placeholder("lock", title, h("p", null, text), command(line)));
}

function tokenRow({ name, grants, expires, use }) {
  const left = new Date(expires) - Date.now();
  const end = !expires ? "never" : left < 0 ? badge("outage", "expired") : left < soon ? badge("warning", dateTime(expires)) : dateTime(expires);
  const used = use?.last_use ? twoLines(dateTime(use.last_use), use.from) : use ? "none recorded" : "unknown";
  return { id: name, cells: [name, end, used, h("code", null, grants.join(" ")), command(`estorajed revoke ${quote(name)}`)] };
}

function ruleRow({ path, flags }) {
  return {
    id: path,
    cells: [h("bdi", null, nameOf(canonical(path)) || "(other keys)"), command(`estorajed rule ${flags.join(" ")}`), command(`estorajed rule -drop ${quote(path || "=")}`)],
  };
}
