// Asks for a token.

import { h } from "./dom.js";
import { command, notice } from "./widgets.js";

export function loginView(problem, signIn) {
  const submit = (event) => {
    event.preventDefault();
    event.target.querySelector("button").disabled = true; // the answer may take a while
    signIn(event.target.token.value.trim());
  };
  return h("form", { class: "card login", "data-id": "login", onsubmit: submit },
    h("h1", null, "This node needs a token"),
    h("p", { class: "muted" }, "The web UI shows what the token may see. It forgets the token when you close the tab."),
    problem && notice("outage", problem),
    !isSecureContext && notice("warning", "This connection has no TLS, so the token travels as plain text."),
    h("label", null, "Token",
      h("input", { id: "token", type: "password", required: true, pattern: "\\s*[!-~]+\\s*", placeholder: "esto_…", autocomplete: "current-password" })),
    h("button", { class: "primary" }, "Sign in"),
    h("p", { class: "muted" }, "This makes a token that may read all keys:"),
    command("sudo estorajed token viewer -read="));
}
