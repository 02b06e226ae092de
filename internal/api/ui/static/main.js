// The frame of the page: it picks the view by the address, and follows the cluster for all views.

import { accessView } from "./access.js";
import { currentToken, getJSON, mayWrite, session, setToken } from "./api.js";
import { clusterView } from "./cluster.js";
import { h, patch } from "./dom.js";
import { drafts } from "./draft.js";
import { clock } from "./format.js";
import { keysView } from "./keys.js";
import { loginView } from "./login.js";
import { nameOf } from "./path.js";
import { Poller } from "./poll.js";
import { requestsView } from "./requests.js";
import { topView } from "./top.js";
import { badge, button, icon, iconButton, placeholder } from "./widgets.js";

const views = { cluster: clusterView, keys: keysView, top: topView, requests: requestsView, access: accessView };
const severities = { ok: "Healthy", warning: "Needs attention", outage: "Outage" };
const overviewTimeout = 4000;

// A view is opened with a function that redraws the page. It has render, and may have navigate and close.
let view = null;
let viewName = "";
let overview = null; // the latest answer of /_overview
let answeredAt = null;
let silence = null; // the error of the latest poll, if it failed
let refusal = null; // why a token is needed
let poller = null;

async function load(signal) {
  // Grants may change while the page is open, and a balancer may lead to another node.
  const [grants, latest] = await Promise.all(["/_token", "/_overview"].map((url) => getJSON(url, { signal, timeout: overviewTimeout })));
  return { grants, latest };
}

function show(result, error) {
  silence = error;
  if (result) {
    session.grants = result.grants;
    overview = result.latest;
    answeredAt = Date.now();
  }
  if (result && !view) navigate();
  else draw();
}

function start(token) {
  setToken(token);
  refusal = null;
  poller?.stop();
  poller = new Poller(load, show, { steady: true });
}

// askForToken drops all that the previous token could see, and stops polling: a wrong token is not sent again.
function askForToken(error) {
  if (refusal) return;
  refusal = { message: currentToken() ? error.message : "" };
  setToken(null);
  poller.stop();
  view?.close?.();
  view = overview = silence = session.grants = null;
  draw();
  document.getElementById("token").focus();
}

function signOut() {
  setToken(null);
  location.reload();
}

function navigate() {
  if (!session.grants) return;
  const [name, query = ""] = location.hash.slice(1).split(/\?(.*)/s);
  const wanted = Object.hasOwn(views, name) ? name : "cluster";
  if (!view || wanted !== viewName) {
    view?.close?.();
    viewName = wanted;
    view = views[wanted](draw);
    scrollTo(0, 0);
  }
  view.navigate?.(query);
  draw();
}

function draw() {
  const state = silence ? "No answer" : overview && overview.severity !== "ok" && severities[overview.severity];
  document.title = [state, overview?.node, "estorajed"].filter(Boolean).join(" · ");
  patch(document.getElementById("bar"), bar());
  patch(document.getElementById("view"), content());
}

function content() {
  if (refusal) return loginView(refusal.message, start);
  if (silence) return silenceView();
  return view && h("div", { "data-id": viewName, class: "stack" }, view.render(overview));
}

function bar() {
  const tab = (name, label) => h("a", { href: `#${name}`, "aria-current": name === viewName && "page" }, label);
  return h("div", null,
    h("a", { class: "brand", href: "#cluster" }, h("img", { src: "icon.svg", alt: "", width: 22, height: 22 }), "estorajed"),
    view && h("nav", { "aria-label": "Views" }, tab("cluster", "Cluster"), tab("keys", "Keys"), tab("top", "Top"), tab("requests", "Requests"),
      session.grants.admin && session.grants.required && tab("access", "Access")),
    h("div", { class: "state" },
      overview && h("span", { class: "muted asked", title: "The node that serves this web UI" }, overview.node),
      h("span", { role: "status", "data-id": "severity" },
        silence ? badge("outage", "No answer") : overview && badge(overview.severity, severities[overview.severity])),
      session.grants?.required && h("span", { class: "muted viewer", "data-id": "viewer" }, icon("lock"), session.grants.name),
      session.grants?.required && currentToken() && button("Sign out", null, signOut, { class: "quiet" }),
      iconButton("Switch between light and dark", "theme", switchTheme)));
}

// silenceView takes the place of every view, so that no old figure passes for a current one.
function silenceView() {
  const others = overview?.members.filter((member) => member.name !== overview.node && member.state !== "down" && /^[\w.:[\]-]+$/.test(member.address)) ?? [];
  const link = (member) => h("a", { class: "button", href: `${member.scheme === "https" ? "https" : "http"}://${member.address}/_ui/` }, member.name);
  return h("section", { class: "card silence", "data-id": "silence", role: "alert" },
    placeholder("outage", `${overview?.node ?? "This node"} does not answer`,
      silence.status > 0 && h("p", null, silence.message),
      h("p", null, answeredAt && `Its last answer came at ${clock(answeredAt)}. `, "The web UI knows nothing newer, and keeps trying."),
      others.length > 0 && [h("p", null, "The cluster may still serve. Ask another node:"), h("div", { class: "actions" }, others.map(link))]),
    [...drafts].map(([path, draft]) => draft.isChanged() && session.grants && mayWrite(path) &&
      h("label", null, "Your unsaved text of ", h("bdi", null, nameOf(path)), h("textarea", { readonly: true, rows: 6 }, draft.text))));
}

function switchTheme() {
  const current = document.documentElement.dataset.theme ?? (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light");
  localStorage.theme = document.documentElement.dataset.theme = current === "dark" ? "light" : "dark";
}

if (localStorage.theme) document.documentElement.dataset.theme = localStorage.theme;
session.onRefused = askForToken;
addEventListener("hashchange", navigate);
// A file that is dropped beside the folder must not replace the page.
for (const type of ["dragover", "drop"]) addEventListener(type, (event) => event.dataTransfer.types.includes("Files") && event.preventDefault());
draw();
start(currentToken());
