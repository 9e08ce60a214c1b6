// The color theme: that of the system, light or dark.

import { icon } from "../components/icon.js";
import { segmented } from "../components/tabs.js";
import { readStored, writeStored } from "../lib/storage.js";

export function applyTheme(theme = readStored("theme", "system")) {
  document.documentElement.dataset.theme = theme;
}

export function themeSwitch() {
  return segmented({
    label: "Theme",
    value: readStored("theme", "system"),
    options: [
      { value: "system", label: icon("monitor"), title: "System theme" },
      { value: "light", label: icon("sun"), title: "Light theme" },
      { value: "dark", label: icon("moon"), title: "Dark theme" },
    ],
    onChange(theme) {
      writeStored("theme", theme);
      applyTheme(theme);
    },
  });
}
