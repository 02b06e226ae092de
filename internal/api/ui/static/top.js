// The top view: who loads the cluster now.

import { curl, getJSON } from "./api.js";
import { h } from "./dom.js";
import { bytes, none, round } from "./format.js";
import { canonical, nameOf } from "./path.js";
import { Poller } from "./poll.js";
import { card, command, failure, notice, table } from "./widgets.js";

const figures = ["Requests/s", "Errors/s", "In/s", "Out/s"].map((name) => ({ name, class: "number" }));

export function topView(draw) {
  let top = null;
  let problem = null;
  const poller = new Poller((signal) => getJSON("/_top", { signal }), (result, error) => {
    [top, problem] = [result, error];
    draw();
  }, { steady: true });

  function render() {
    if (!top) return problem && failure(problem);
    return [
      h("div", null,
        h("h1", null, top.all ? "Who loads the cluster" : "Your token's traffic"),
        h("p", { class: "muted" }, "The last 10 to 20 seconds, at all nodes. ", !top.all && "Other tokens and addresses need an admin token.")),
      top.missing.length > 0 && notice("warning", h("p", null, `Not counted, for lack of an answer: ${top.missing.join(", ")}.`)),
      list("Tokens", null, "Token", top.tokens, (name) => name || "(none)"),
      top.all && list("Clients", "as a balancer tells them", "Address", top.clients, (name) => name),
      list("Keys", "those that you may read", "Key", top.keys, (path) => nameOf(canonical(path))),
      h("footer", null, command("estorajed top -watch"), command(curl("/_top"))),
    ];
  }

  return { render, close: () => poller.stop() };
}

function list(title, remark, heading, loads, label) {
  const rows = loads.map((load) => ({
    id: load.name,
    cells: [
      [h("bdi", null, label(load.name)), load.tokens && h("span", { class: "muted" }, ` by ${load.tokens.join(", ")}`)],
      round(load.requests_per_second),
      load.errors_per_second > 0 ? round(load.errors_per_second) : none,
      bytes(load.bytes_in_per_second),
      bytes(load.bytes_out_per_second),
    ],
  }));
  return card(title, remark, rows.length > 0 ? table("top", [{ name: heading }, ...figures], rows) : h("p", { class: "muted" }, "No requests."));
}
