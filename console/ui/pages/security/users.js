// The users that authenticate with a password.

import { button, copyButton, linkButton } from "../../components/button.js";
import { confirm, dialog } from "../../components/dialog.js";
import { field, input } from "../../components/form.js";
import { alert, badge } from "../../components/layout.js";
import { emptyState, liveView } from "../../components/states.js";
import { table } from "../../components/table.js";
import { toast } from "../../components/toast.js";
import { api, path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { plural } from "../../lib/format.js";
import { href } from "../../lib/router.js";
import { can, session } from "../../lib/session.js";

/** @typedef {{name: string, credentials: {mechanism: string, iterations: number}[]}} User */

/** @param {string | undefined} name */
const isSelf = (name) => session.principal === `User:${name}`;

/** @param {string} name */
async function exists(name) {
  const limit = 1000;
  for (let offset = 0; ; offset += limit) {
    /** @type {{users: User[], total: number}} */
    const { users, total } = await api.get("/v1/users", { query: { search: name, offset, limit } });
    if (users.some((user) => user.name === name)) return true;
    if (offset + limit >= total) return false;
  }
}

function passwordField() {
  const control = input({ type: "password", class: "mono", required: true, autocomplete: "new-password" });
  const generate = () => {
    const bytes = crypto.getRandomValues(new Uint8Array(16));
    control.value = Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
    control.type = "text";
  };
  const actions = [
    button("Generate", { icon: "key", small: true, onClick: generate }),
    copyButton(() => control.value, "Copy", { small: true }),
  ];
  const hint = "The cluster stores only a hash, so the password cannot be shown later.";
  return { control, element: [field("Password", control, hint), h("div", { class: "row" }, actions)] };
}

function createUser() {
  const [name, password] = [input({ required: true, maxlength: 255 }), passwordField()];
  return dialog({
    title: "Create user",
    content: [field("Name", name, "A new user has no permissions until an ACL grants them."), password.element],
    submitLabel: "Create",
    async onSubmit() {
      const user = name.value.trim();
      if (!user) throw new Error("Enter a name.");
      // The request would replace the password of an existing user.
      if (await exists(user)) throw new Error(`User ${user} already exists. Choose another name.`);
      await api.put(path`/v1/users/${user}`, { password: password.control.value });
      toast(`User ${user} created`);
    },
  }).closed;
}

/** @param {User} user */
function changePassword({ name, credentials }) {
  const password = passwordField();
  return dialog({
    title: `Change the password of ${name}`,
    content: [
      isSelf(name) && alert("warning", "This is your own user. You will have to log in again."),
      h("p", null, "Open connections continue, but new ones with the old password fail."),
      password.element,
    ],
    submitLabel: "Change password",
    async onSubmit() {
      const iterations = Math.max(...credentials.map((it) => it.iterations));
      await api.put(path`/v1/users/${name}`, { password: password.control.value, iterations });
      toast("Password changed");
    },
  }).closed;
}

/** @param {User} user */
function deleteUser({ name }) {
  const effect = `${name} can no longer authenticate. Open connections and pipelines continue, and ACLs and quotas stay.`;
  const warning = isSelf(name) && alert("warning", "This is your own user. Deleting it locks you out.");
  return confirm({
    title: `Delete user ${name}?`,
    message: h("div", { class: "stack" }, warning, h("p", null, effect)),
    confirmLabel: "Delete",
    typeName: isSelf(name) ? name : undefined,
    async onConfirm() {
      await api.delete(path`/v1/users/${name}`);
      toast(`User ${name} deleted`);
    },
  });
}

/** @param {AbortSignal} signal */
export function usersTab(signal) {
  /** @type {(change: () => Promise<boolean>) => () => void} */
  const action = (change) => () => void change().then(() => view.refresh());
  const rowButton = /** @type {const} */ ({ kind: "ghost", small: true, iconOnly: true });
  /** @type {import("../../components/table.js").Column<User>[]} */
  const columns = [
    {
      id: "name",
      label: "Name",
      sortable: false,
      class: "security-name",
      render: ({ name }) => [name, isSelf(name) && [" ", badge("you", "info")]],
    },
    {
      id: "credentials",
      label: "Mechanisms",
      sortable: false,
      render: ({ credentials }) =>
        credentials.map((it) => [badge(it.mechanism, "neutral", plural(it.iterations, "iteration")), " "]),
    },
    {
      id: "actions",
      label: "",
      class: "actions",
      render: (user) => [
        linkButton("ACLs", href(["security"], { tab: "acls", principal: `User:${user.name}` }), {
          kind: "ghost",
          small: true,
          icon: "shield",
        }),
        can("alter") && [
          button(`Change the password of ${user.name}`, {
            ...rowButton,
            icon: "key",
            onClick: action(() => changePassword(user)),
          }),
          button(`Delete ${user.name}`, { ...rowButton, icon: "trash", onClick: action(() => deleteUser(user)) }),
        ],
      ],
    },
  ];
  const create = can("alter") && button("Create user", { kind: "primary", icon: "plus", onClick: action(createUser) });
  const list = table({
    label: "Users",
    columns,
    key: (user) => user.name,
    search: "Search users",
    toolbar: h("div", { class: "security-create" }, create),
    empty: emptyState({
      icon: "user",
      title: "No users yet",
      message: "Users authenticate with a password. Clients with a certificate or an OAuth token need no entry here.",
    }),
    remote: true,
    onChange: () => void view.refresh(),
  });
  const view = liveView({
    signal,
    load(signal) {
      const { search, offset, limit } = list.state;
      return api.get("/v1/users", { query: { search, offset, limit }, signal });
    },
    render: ({ users, total }) => list.update(users, total),
  });
  return view.element;
}
