// Bundles src into ../web/assets, which Go embeds, and the tests into .tests, since Node.js runs none in node_modules.
import { readdirSync, readFileSync } from "node:fs";
import { build } from "esbuild";

const libraries = Object.keys(JSON.parse(readFileSync("package.json", "utf8")).dependencies);
const licences = libraries.map((name) => `${name}: ${readFileSync(`node_modules/${name}/LICENSE`, "utf8").trim()}`);

await build({
  entryPoints: { dashboard: "src/main.tsx" },
  outdir: "../web/assets",
  bundle: true,
  minify: true,
  lineLimit: 500,
  target: ["chrome100", "firefox100", "safari16"],
  footer: { js: `/* This file contains these libraries.\n\n${licences.join("\n\n")}\n*/` },
});

await build({
  entryPoints: readdirSync("tests")
    .filter((name) => name.endsWith(".test.ts") || ["screenshots.ts", "jupyterlab.ts"].includes(name))
    .map((name) => `tests/${name}`),
  outdir: ".tests",
  outExtension: { ".js": ".mjs" },
  bundle: true,
  packages: "external",
  platform: "node",
  format: "esm",
  sourcemap: "inline",
});
