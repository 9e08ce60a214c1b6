// DOM builders. A string always becomes a text node, so no data is ever parsed as markup.

/** @typedef {Node | string | number | bigint | false | null | undefined} Leaf */
/** @typedef {Leaf | readonly (Leaf | readonly (Leaf | readonly Leaf[])[])[]} Child */
/**
 * Attributes by their HTML names. `false`, `null` and `undefined` omit one, except for a boolean `aria-*`.
 * `class` may be an array with falsy entries. `style` is an object, which the CSP permits.
 * @typedef {{[K in keyof HTMLElementEventMap as `on${K}`]?: (event: HTMLElementEventMap[K]) => unknown}
 *   & {style?: Record<string, string | number>} & Record<string, unknown>} Attributes
 */

/**
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag
 * @param {Attributes | null} [attributes]
 * @param {...Child} children
 * @returns {HTMLElementTagNameMap[K]}
 */
export function h(tag, attributes, ...children) {
  return build(document.createElement(tag), attributes, children);
}

/**
 * @template {keyof SVGElementTagNameMap} K
 * @param {K} tag
 * @param {Attributes | null} [attributes]
 * @param {...Child} children
 * @returns {SVGElementTagNameMap[K]}
 */
export function svg(tag, attributes, ...children) {
  return build(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/**
 * @template {HTMLElement | SVGElement} E
 * @param {E} element
 * @param {Attributes | null | undefined} attributes
 * @param {Child[]} children
 */
function build(element, attributes, children) {
  for (const node of nodes(children)) element.append(node);
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (value === null || value === undefined) continue;
    if (typeof value === "function") element.addEventListener(name.slice(2), /** @type {EventListener} */ (value));
    else if (name === "style") for (const [key, it] of Object.entries(value)) element.style.setProperty(key, `${it}`);
    else if (name === "value" && /^(input|select|textarea)$/.test(element.localName)) Object.assign(element, { value });
    else if (Array.isArray(value)) element.setAttribute(name, value.filter(Boolean).join(" "));
    else if (typeof value !== "boolean" || name.startsWith("aria-")) element.setAttribute(name, String(value));
    else if (value) element.setAttribute(name, "");
  }
  return element;
}

/**
 * @param {readonly unknown[]} children
 * @returns {Node[]}
 */
function nodes(children) {
  return children
    .flat(8)
    .filter((child) => child !== null && child !== undefined && child !== false)
    .map((child) => (child instanceof Node ? child : document.createTextNode(String(child))));
}

export const FOCUSABLE = "a[href], button, input, select, textarea, summary, [tabindex]";

/**
 * Replaces the children of `parent`. If that removes the focused control, its successor gets the focus.
 * @param {Element} parent
 * @param {...Child} children
 */
export function replace(parent, ...children) {
  const focused = document.activeElement;
  const hasFocus = focused !== null && parent.contains(focused);
  const position = hasFocus ? [...parent.querySelectorAll(FOCUSABLE)].indexOf(focused) : -1;
  const next = nodes(children);
  const kept = new Set(next);
  for (const node of [...parent.childNodes]) if (!kept.has(node)) node.remove();
  // A node that is already in place is not moved, so it keeps its focus and scroll position.
  let cursor = parent.firstChild;
  for (const node of next) {
    if (node === cursor) cursor = cursor.nextSibling;
    else parent.insertBefore(node, cursor);
  }
  if (position < 0 || document.activeElement === focused) return;
  const successor = focused?.isConnected ? focused : parent.querySelectorAll(FOCUSABLE)[position];
  if (successor instanceof HTMLElement || successor instanceof SVGElement) successor.focus({ preventScroll: true });
}

let lastId = 0;

/** Returns an element id that is unique in the document. */
export function uniqueId() {
  return `id-${++lastId}`;
}

/** @type {Map<string, Promise<unknown>>} */
const stylesheets = new Map();

/**
 * Loads a stylesheet once. Await it at the top of a module, so that the page never shows unstyled.
 * @param {URL | string} url
 */
export function loadStyles(url) {
  const href = String(url);
  const loaded =
    stylesheets.get(href) ??
    new Promise((onload, reject) => {
      const onerror = () => reject(new Error(`cannot load ${href}`));
      document.head.append(h("link", { rel: "stylesheet", href, onload, onerror }));
    });
  stylesheets.set(href, loaded);
  return loaded;
}
