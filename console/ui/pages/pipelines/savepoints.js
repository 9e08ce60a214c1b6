// The savepoints of a pipeline.

import { button } from "../../components/button.js";
import { confirm, dialog } from "../../components/dialog.js";
import { field, input } from "../../components/form.js";
import { badge, card } from "../../components/layout.js";
import { table } from "../../components/table.js";
import { toast } from "../../components/toast.js";
import { api, path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { formatTime } from "../../lib/format.js";

/** @param {() => unknown} refresh */
export function savepointList(refresh) {
  /** @type {import("./types.js").Pipeline} */
  let pipeline;

  function take() {
    const name = input({ required: true, maxlength: 100, pattern: String.raw`[A-Za-z0-9._\-]+` });
    dialog({
      title: `Take a savepoint of ${pipeline.name}`,
      content: [
        h(
          "p",
          null,
          "The pipeline keeps running. Its sources keep their records from here until you drop the savepoint.",
        ),
        field("Name", name, "Letters, digits, '.', '_' and '-'. Unique in the cluster."),
      ],
      submitLabel: "Take savepoint",
      async onSubmit() {
        await api.post(path`/v1/pipelines/${pipeline.name}/savepoints`, { name: name.value });
        toast(`Took savepoint ${name.value}`);
        void refresh();
      },
    });
  }

  /** @param {string} name */
  async function drop(name) {
    const message = "Its copy of the state is deleted, and no pipeline can start from it.";
    const onConfirm = () => api.delete(path`/v1/savepoints/${name}`);
    if (await confirm({ title: `Drop savepoint ${name}?`, message, confirmLabel: "Drop savepoint", onConfirm }))
      refresh();
  }

  /** @type {import("../../components/table.js").Column<import("./types.js").Savepoint>[]} */
  const columns = [
    { id: "name", label: "Name" },
    { id: "created_at", label: "Taken", render: (row) => formatTime(row.created_at) },
    {
      id: "is_complete",
      label: "State",
      render: (row) => (row.is_complete ? badge("Complete", "success") : badge("Incomplete", "warning")),
    },
    {
      id: "actions",
      label: "",
      class: "actions",
      render: ({ name }) =>
        pipeline.can_alter &&
        button(`Drop savepoint ${name}`, {
          icon: "trash",
          iconOnly: true,
          small: true,
          kind: "ghost",
          onClick: () => void drop(name),
        }),
    },
  ];
  const empty = h("p", { class: "pipeline-note muted" }, "No savepoints yet.");
  const list = table({ label: "Savepoints", columns, key: (row) => row.name, empty });
  const takeButton = button("Take savepoint", { icon: "save", onClick: take });
  const description = "Copies of the state, for CREATE … START FROM SAVEPOINT 'name'.";
  const element = card({ title: "Savepoints", description, actions: takeButton }, list.element);

  return {
    /** @param {import("./types.js").Pipeline} next */
    update(next) {
      pipeline = next;
      takeButton.hidden = !next.can_alter;
      takeButton.disabled = next.state !== "running";
      takeButton.title = takeButton.disabled ? "Only a running pipeline can take a savepoint" : "";
      list.update(next.savepoints);
      return element;
    },
  };
}
