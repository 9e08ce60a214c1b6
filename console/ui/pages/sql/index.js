import { pageHeader } from "../../components/layout.js";

/** @param {import("../../lib/router.js").Page} page */
export default function render({ root }) {
  root.append(pageHeader({ title: "SQL" }));
}
