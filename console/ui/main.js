// Starts the console.

import { errorState } from "./components/states.js";
import { h, replace } from "./lib/dom.js";
import { loadSession } from "./lib/session.js";
import { connectionBanner } from "./shell/banner.js";
import { showPages } from "./shell/outlet.js";
import { sidebar } from "./shell/sidebar.js";
import { applyTheme } from "./shell/theme.js";

async function start() {
  try {
    await loadSession();
  } catch (error) {
    replace(document.body, h("main", { class: "centered" }, errorState(error, start)));
    return;
  }
  const main = h("main", { tabindex: -1 });
  const skip = h("button", { class: "skip-link", type: "button", onclick: () => main.focus() }, "Skip to content");
  const content = h("div", { class: "content" }, connectionBanner(), main);
  replace(document.body, skip, h("div", { class: "shell" }, sidebar(), content));
  showPages(main);
}

applyTheme();
start();
