// Starts the console: the login if the broker requires one, and then the pages.

import { errorState } from "./components/states.js";
import { ApiError, api, connection } from "./lib/api.js";
import { h, replace } from "./lib/dom.js";
import { forgetToken, hasToken, loadSession, restoreToken } from "./lib/session.js";
import { connectionBanner } from "./shell/banner.js";
import { showHttpsRequired, showLogin } from "./shell/login.js";
import { showPages } from "./shell/outlet.js";
import { sidebar } from "./shell/sidebar.js";
import { applyTheme } from "./shell/theme.js";

const banner = connectionBanner();

async function start() {
  try {
    await loadSession();
  } catch (error) {
    return showFailure(error);
  }
  if (location.hash === "") await chooseFirstPage();
  const main = h("main", { tabindex: -1 });
  const skip = h("button", { class: "skip-link", type: "button", onclick: () => main.focus() }, "Skip to content");
  const content = h("div", { class: "content" }, banner, main);
  replace(document.body, skip, h("div", { class: "shell" }, sidebar(), content));
  showPages(main, watchSession());
}

/** The console opens on the dashboard `home` if the user may see it, and otherwise on the overview. */
async function chooseFirstPage() {
  const home = await api.get("/v1/dashboards/home").catch(() => null);
  if (home && location.hash === "") history.replaceState(null, "", "#/dashboards/home");
}

/** @param {unknown} error Why the session cannot be loaded. */
function showFailure(error) {
  if (error instanceof ApiError && error.status === 401) {
    const hasEnded = hasToken();
    forgetToken();
    showLogin({ challenge: error.challenge, hasEnded, onLogin: start });
  } else if (error instanceof ApiError && error.causeCode === "https-required") {
    showHttpsRequired();
  } else {
    replace(document.body, h("main", { class: "centered" }, errorState(error, start)));
  }
}

/** Returns a signal that is aborted when the session ends. */
function watchSession() {
  const controller = new AbortController();
  let isChecking = false;
  // One 401 is no proof: a broker that is starting does not know its users yet.
  async function check() {
    if (isChecking) return;
    isChecking = true;
    await loadSession().catch((error) => {
      if (error.status !== 401) return;
      controller.abort();
      for (const dialog of document.querySelectorAll("dialog")) dialog.close();
      showFailure(error);
    });
    isChecking = false;
  }
  connection.addEventListener("unauthorized", check, { signal: controller.signal });
  return controller.signal;
}

applyTheme();
restoreToken();
start();
