// unfold.mjs REPORT.html: opens every chapter in the report's list. Allure keeps groups without a red test closed, has no
// option for that, and remembers in the browser what a reader has opened: the page adds its own groups to that memory.
import { readFileSync, writeFileSync } from "node:fs";

const file = process.argv[2];
const page = readFileSync(file, "utf8");
const groups = new Set();
for (const [, data] of page.matchAll(/"widgets\/[^"]*tree\.json","([A-Za-z0-9+/=]+)"/g)) {
  const tree = JSON.parse(Buffer.from(data, "base64").toString("utf8"));
  for (const id of Object.keys(tree.groupsById ?? {})) groups.add(id);
}
const head = page.indexOf("<head>");
if (head < 0 || groups.size === 0) {
  console.error("report: this Allure writes its list in another way; chapters stay closed");
} else {
  const open = `<script>try{localStorage.setItem("expandedTrees",JSON.stringify([...new Set([
...JSON.parse(localStorage.getItem("expandedTrees")??"[]"),...${JSON.stringify([...groups])}])]))}catch{}</script>`;
  writeFileSync(file, page.slice(0, head + 6) + open + page.slice(head + 6));
}
