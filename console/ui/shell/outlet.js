// Shows the page of the current location, and ends the previous one.

import { linkButton } from "../components/button.js";
import { emptyState, errorState, loadingState } from "../components/states.js";
import { ApiError, isAbort } from "../lib/api.js";
import { h, replace } from "../lib/dom.js";
import { currentLocation, matchPath } from "../lib/router.js";
import { routes } from "../routes.js";

/**
 * @param {HTMLElement} main
 * @param {AbortSignal} signal Ends the current page, and shows no further one.
 */
export function showPages(main, signal) {
  let current = new AbortController();
  const show = () => {
    current.abort();
    current = new AbortController();
    showPage(main, current.signal);
  };
  addEventListener(
    "hashchange",
    () => {
      show();
      scrollTo(0, 0);
      main.focus({ preventScroll: true });
    },
    { signal },
  );
  signal.addEventListener("abort", () => current.abort());
  // Leaving a page cancels its requests, which is no failure.
  addEventListener("unhandledrejection", (event) => isAbort(event.reason) && event.preventDefault());
  show();
}

/** @param {string} title */
function setTitle(title) {
  document.title = `${title} · Leat`;
}

/**
 * @param {HTMLElement} main
 * @param {AbortSignal} signal
 */
async function showPage(main, signal) {
  const { path, query } = currentLocation();
  const route = routes.find((it) => matchPath(it.path, path));
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  for (const link of document.querySelectorAll(".sidebar nav a")) {
    link.ariaCurrent = link.textContent === route?.section ? "page" : null;
  }
  if (!route) {
    setTitle("Page not found");
    const action = linkButton("Go to the overview", "#/");
    replace(
      main,
      emptyState({ icon: "search", title: "Page not found", message: `There is no page ${path}.`, action }),
    );
    return;
  }
  const params = matchPath(route.path, path) ?? {};
  setTitle([...Object.values(params), route.section].join(" · "));
  replace(main, loadingState());

  /** @param {Record<string, unknown>} changes */
  function setQuery(changes) {
    if (signal.aborted) return;
    for (const [name, value] of Object.entries(changes)) {
      if ((value ?? "") === "") query.delete(name);
      else query.set(name, String(value));
    }
    // The user may have followed a link whose `hashchange` event is still queued.
    if (currentLocation().path !== path) return;
    history.replaceState(null, "", `#${path}${query.size > 0 ? `?${query}` : ""}`);
  }

  try {
    const module = await route.load();
    if (signal.aborted) return;
    const root = h("div", { class: "page" });
    replace(main, root);
    await module.default({ root, params, query, signal, setQuery, setTitle: (it) => signal.aborted || setTitle(it) });
  } catch (error) {
    if (signal.aborted) return;
    // A browser remembers a failed import until the document is reloaded.
    const retry = () => location.reload();
    replace(main, errorState(error, retry));
    if (!(error instanceof ApiError)) reportError(error);
  }
}
