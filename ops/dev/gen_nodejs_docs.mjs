#!/usr/bin/env node
// Writes docs/reference/nodejs.md from the exports of nodejs/src/index.ts; --check fails if the page is stale.
// It uses the compiler API of the `tsc` on the PATH.

import { existsSync, readFileSync, realpathSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const PAGE = "docs/reference/nodejs.md";
const SIGNATURE_COLUMNS = 88;
const HEAD = `# Node.js reference

<!-- Made from nodejs/src by ops/dev/gen_nodejs_docs.mjs. Do not edit. -->

This page describes everything that the package \`posthouse\` exports. [Node.js](../agents/nodejs.md) shows how to install
and use it. Times are milliseconds. A failure is a [\`PosthouseError\`](#posthouseerror) with an [error code](errors.md),
and an unknown option or an argument of the wrong type is a \`TypeError\`.`;

function loadTypeScript() {
  const tsc = process.env.PATH.split(":").map((folder) => `${folder}/tsc`).find(existsSync);
  if (!tsc) throw new Error("tsc is missing: run ops/dev/setup docs");
  return createRequire(realpathSync(tsc))("../lib/typescript.js");
}

const options = parseArgs({ options: { check: { type: "boolean" } } }).values;
const ts = loadTypeScript();
const index = `${ROOT}nodejs/src/index.ts`;
const program = ts.createProgram([index], { target: ts.ScriptTarget.ES2022, lib: ["lib.es5.d.ts"], types: [] });
const checker = program.getTypeChecker();
const exported = checker
  .getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(index)))
  .map((alias) => checker.getAliasedSymbol(alias).declarations[0])
  .sort((a, b) => nameOf(a).localeCompare(nameOf(b), "en"));
const exportedNames = new Set(exported.map(nameOf));
const problems = new Set();

function nameOf(node) {
  return node.name?.getText() ?? "constructor";
}

function oneLine(text) {
  return text.replace(/\s+/g, " ").trim();
}

function fence(code) {
  return "```ts\n" + code + "\n```";
}

function hasModifier(node, flag) {
  return (ts.getCombinedModifierFlags(node) & flag) !== 0;
}

function tagsOf(node, name) {
  return ts.getJSDocTags(node).filter((tag) => tag.tagName.text === name);
}

function isPublic(node) {
  const isPrivate = hasModifier(node, ts.ModifierFlags.Private) || nameOf(node).startsWith("#");
  const isOurs = node.getSourceFile().fileName.startsWith(`${ROOT}nodejs/src/`);
  return isOurs && !isPrivate && !hasModifier(node, ts.ModifierFlags.Override) && tagsOf(node, "internal").length === 0;
}

function commentOf(node) {
  const text = ts.getTextOfJSDocComment(node.jsDoc?.at(-1).comment);
  if (!text) problems.add(`${node.getSourceFile().fileName.slice(ROOT.length)}: ${nameOf(node)} is not documented`);
  return text ?? "";
}

/** Returns the type as the source has it, which does not depend on the compiler's version. */
function typeOf(node) {
  const text = node.type?.getText() ?? checker.typeToString(checker.getTypeAtLocation(node));
  // `Explicit` only steers inference.
  return oneLine(text).replace(/^\| /, "").replace(/Explicit<(\w+)>/, "$1");
}

function genericName(node) {
  return nameOf(node) + (node.typeParameters ? `<${node.typeParameters.map((one) => one.getText()).join(", ")}>` : "");
}

function parameterText(node) {
  const initial = node.initializer?.getText();
  if (node.questionToken || initial === "NONE") return `${nameOf(node)}?: ${typeOf(node)}`;
  return `${nameOf(node)}: ${typeOf(node)}${initial ? ` = ${initial}` : ""}`;
}

function signature(head, node) {
  const parameters = node.parameters.map(parameterText);
  const result = node.type ? `: ${typeOf(node)}` : "";
  const line = `${head}(${parameters.join(", ")})${result}`;
  if (line.length <= SIGNATURE_COLUMNS) return line;
  return [`${head}(`, ...parameters.map((one) => `  ${one},`), `)${result}`].join("\n");
}

/** Links the exported types that some code names, since a code block holds no links. */
function related(code, owner) {
  const names = [...new Set(code.match(/\w+/g))].filter((name) => exportedNames.has(name) && name !== nameOf(owner));
  return names.length > 0 ? `See also ${names.map((name) => `[\`${name}\`](#${name.toLowerCase()})`).join(", ")}.` : "";
}

function* renderFunction(node, owner) {
  const code = signature((hasModifier(node, ts.ModifierFlags.Static) ? "static " : "") + genericName(node), node);
  const textOf = (tag) => oneLine(ts.getTextOfJSDocComment(tag.comment));
  yield fence(code);
  yield commentOf(node);
  const parameters = tagsOf(node, "param").map((tag) => `- \`${nameOf(tag)}\`: ${textOf(tag)}`);
  if (parameters.length > 0) yield* ["**Arguments:**", parameters.join("\n")];
  for (const tag of tagsOf(node, "returns")) yield `**Returns:** ${textOf(tag)}`;
  for (const tag of tagsOf(node, "throws")) yield `**Throws:** ${textOf(tag)}`;
  yield related(code, owner);
}

function propertyItem(node) {
  return `- \`${nameOf(node)}\` (\`${typeOf(node)}\`${node.questionToken ? ", optional" : ""}): ${oneLine(commentOf(node))}`;
}

/** Renders a class or an interface, with the members that it inherits. */
function* renderObject(node) {
  const statics = node.members.filter((member) => hasModifier(member, ts.ModifierFlags.Static));
  const others = checker.getTypeAtLocation(node).getProperties().map((symbol) => symbol.declarations[0]);
  const members = [...statics, ...others].filter(isPublic);
  const isMethod = (member) => ts.isMethodDeclaration(member) || ts.isMethodSignature(member);
  const properties = members.filter((member) => !isMethod(member));
  if (ts.isClassDeclaration(node)) {
    const head = ["class", genericName(node), ...(node.heritageClauses ?? []).map((clause) => clause.getText())].join(" ");
    // Programs construct errors and files. The package makes all other objects.
    const constructor = /(extends Error|CallFile)$/.test(head) && node.members.find(ts.isConstructorDeclaration);
    yield fence(constructor ? `${head}\n${signature(`new ${nameOf(node)}`, constructor)}` : head);
  } else {
    yield fence(`interface ${genericName(node)}`);
  }
  yield commentOf(node);
  yield properties.map(propertyItem).join("\n");
  yield related(properties.map(typeOf).join(" "), node);
  for (const method of members.filter(isMethod)) {
    yield `### ${nameOf(node)}.${nameOf(method)}`;
    yield* renderFunction(method, node);
  }
}

function* render(node) {
  yield `## ${nameOf(node)}`;
  if (ts.isFunctionDeclaration(node)) {
    yield* renderFunction(node, node);
  } else if (ts.isTypeAliasDeclaration(node)) {
    yield* [fence(`type ${genericName(node)} = ${typeOf(node)}`), commentOf(node), related(typeOf(node), node)];
  } else {
    yield* renderObject(node);
  }
}

// The classes come before the types that they use.
const ordered = [...exported.filter(ts.isClassDeclaration), ...exported.filter((node) => !ts.isClassDeclaration(node))];
const page = [HEAD, ...ordered.flatMap((node) => [...render(node)])].filter(Boolean).join("\n\n") + "\n";
if (!options.check) {
  writeFileSync(ROOT + PAGE, page);
} else if (!existsSync(ROOT + PAGE) || readFileSync(ROOT + PAGE, "utf8") !== page) {
  problems.add(`${PAGE}: not fresh, run ops/dev/docs --generate`);
}
for (const problem of problems) console.error(problem);
process.exitCode = problems.size > 0 ? 1 : 0;
