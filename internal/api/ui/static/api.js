// Requests to the node that served the page, and the curl commands that do the same.

import { isDotSegment } from "./path.js";

// session holds what /_token says of the viewer. grants is null while a token is needed.
export const session = { grants: null, onRefused: () => {} };

// The token lasts as long as the tab. It is no cookie, so no other page or request carries it.
export function setToken(token) {
  if (token) sessionStorage.setItem("token", token);
  else sessionStorage.removeItem("token");
}

export function currentToken() {
  return sessionStorage.getItem("token");
}

export function mayRead(path) {
  return session.grants.read.some((prefix) => path.startsWith(prefix));
}

export function mayWrite(path) {
  return session.grants.write.some((prefix) => path.startsWith(prefix));
}

// X-Requested-With keeps the node from offering Basic, for which the browser would open a dialog of its own.
function withToken(token, headers) {
  return { "X-Requested-With": "estorajed", ...(token && { Authorization: `Bearer ${token}` }), ...headers };
}

// An APIError has the status 0 if no answer came.
export class APIError extends Error {
  constructor(status, body) {
    const answer = parseObject(body);
    const text = answer.error ?? (status === 0 ? "the node did not answer" : `the node answered with the status ${status}`);
    super(`${text[0].toUpperCase()}${text.slice(1)}.`);
    this.status = status;
    this.traceID = answer.trace_id;
  }

  // outcomeUnknown reports whether a write that failed in this way may have been applied.
  get outcomeUnknown() {
    return [0, 500, 502, 504].includes(this.status);
  }
}

function parseObject(text) {
  try {
    return JSON.parse(text) ?? {};
  } catch {
    return {};
  }
}

// By the time a token is refused, the viewer may have given another one, which must stay.
function refusal(token, status, body) {
  const error = new APIError(status, body);
  if (status === 401 && token === currentToken()) session.onRefused(error);
  return error;
}

// send returns the response, or throws an APIError for a status of 400 or more. The timeout covers the body too.
export async function send(url, { method = "GET", headers, body, signal: canceled, timeout = 60_000 } = {}) {
  const token = currentToken();
  const signal = AbortSignal.any([canceled, timeout && AbortSignal.timeout(timeout)].filter(Boolean));
  const response = await orNoAnswer(fetch(location.origin + url, { method, headers: withToken(token, headers), body, signal, cache: "no-store" }));
  if (response.status >= 400) throw refusal(token, response.status, await orNoAnswer(response.text()));
  return response;
}

export function orNoAnswer(promise) {
  return promise.catch(() => Promise.reject(new APIError(0, "")));
}

export async function getJSON(url, options) {
  const response = await send(url, { headers: { Accept: "application/json" }, ...options });
  return orNoAnswer(response.json());
}

// putFile stores a file. It does not use fetch, which cannot report the progress of a body.
export function putFile(url, file, headers, onProgress, signal) {
  return new Promise((resolve, reject) => {
    const token = currentToken();
    const request = new XMLHttpRequest();
    request.open("PUT", location.origin + url);
    for (const [name, value] of Object.entries(withToken(token, headers))) request.setRequestHeader(name, value);
    request.upload.onprogress = (event) => onProgress(event.loaded);
    request.onloadend = () => (request.status >= 200 && request.status < 300 ? resolve() : reject(refusal(token, request.status, request.responseText)));
    signal.onabort = () => request.abort();
    request.send(file);
  });
}

// quote makes text one word of a POSIX shell.
export function quote(text) {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

// curl returns the command for a request. It names the token's variable, never the token.
export function curl(url, ...options) {
  const asIs = isDotSegment(url.split("?")[0].slice(1)) ? ["--path-as-is"] : [];
  const token = session.grants?.required ? ['-H "Authorization: Bearer $ESTORAJED_TOKEN"'] : [];
  return ["curl -f", ...asIs, ...token, ...options.map(quote), quote(location.origin + url)].join(" ");
}

export function headerOptions(headers) {
  return Object.entries(headers).flatMap(([name, value]) => ["-H", `${name}: ${value}`]);
}

// fileOptions returns an option with a file's name, such that curl sees neither a pattern nor standard input in it.
export function fileOptions(option, name) {
  return [...(/[[\]{}#]/.test(name) ? ["-g"] : []), option, /^[-.]/.test(name) ? `./${name}` : name];
}
