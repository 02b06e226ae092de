// Builds and updates elements. Strings only ever become text nodes or attribute values, so no key or value is parsed
// as markup.

const handlers = new WeakMap(); // element -> names of its on... properties

function fill(element, attributes, children) {
  const names = [];
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (name.startsWith("on")) {
      element[name] = value;
      names.push(name);
    } else if (value !== false && value != null) {
      element.setAttribute(name, value === true ? "" : value);
    }
  }
  handlers.set(element, names);
  for (const child of nodesOf(children)) element.append(child);
  return element;
}

// Empty children are dropped, so that "condition && child" can stand in a list.
function nodesOf(children) {
  return children.flat(Infinity).filter(Boolean).map((child) => (child instanceof Node ? child : new Text(child)));
}

export function h(tag, attributes, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

// patch gives parent these children. It changes only what differs, so focus, selection and typed text survive a
// refresh. An element with data-id is matched by that, and any other by its position among those of its kind.
export function patch(parent, ...children) {
  const old = byIdentity(parent.childNodes);
  const wanted = byIdentity(nodesOf(children));
  for (const [identity, node] of old) {
    if (!wanted.has(identity)) node.remove();
  }
  let position = parent.firstChild;
  for (const [identity, fresh] of wanted) {
    const node = old.get(identity) ?? fresh;
    if (node !== fresh) update(node, fresh);
    if (node === position) position = position.nextSibling;
    else parent.insertBefore(node, position);
  }
}

function byIdentity(nodes) {
  const found = new Map();
  const counts = new Map();
  for (const node of nodes) {
    const kind = `${node.nodeName} ${node.dataset?.id}`;
    counts.set(kind, (counts.get(kind) ?? 0) + 1);
    found.set(`${counts.get(kind)} ${kind}`, node);
  }
  return found;
}

function update(node, fresh) {
  if (node instanceof Text) {
    if (node.data !== fresh.data) node.data = fresh.data;
    return;
  }
  for (const name of node.getAttributeNames()) {
    if (!fresh.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
  for (const name of [...(handlers.get(node) ?? []), ...handlers.get(fresh)]) node[name] = fresh[name];
  handlers.set(node, handlers.get(fresh));
  patch(node, [...fresh.childNodes]);
}
