// Users, ACLs and quotas.

import { alert, pageHeader } from "../../components/layout.js";
import { tabs } from "../../components/tabs.js";
import { loadStyles } from "../../lib/dom.js";
import { session } from "../../lib/session.js";
import { aclsTab } from "./acls.js";
import { quotasTab } from "./quotas.js";
import { usersTab } from "./users.js";

await loadStyles(new URL("security.css", import.meta.url));

/** @param {import("../../lib/router.js").Page} page */
export default function render(page) {
  const description = "Who can connect, what they may do, and how fast.";
  page.root.append(pageHeader({ title: "Security", description }));
  // The HTTP port requires credentials as soon as any listener does.
  if (session.principal === "User:ANONYMOUS") {
    const message =
      "This broker does not authenticate clients, so passwords have no effect and everyone is User:ANONYMOUS. " +
      "Start it with --secure to require them.";
    page.root.append(alert("warning", message));
  }
  const view = tabs({
    label: "Security",
    page,
    tabs: [
      { id: "users", label: "Users", render: usersTab },
      { id: "acls", label: "ACLs", render: (signal) => aclsTab(page, signal) },
      { id: "quotas", label: "Quotas", render: quotasTab },
    ],
  });
  page.root.append(view.element);
}
