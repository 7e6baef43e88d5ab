// Collects the notices that must be distributed with a bundle: the copyright line and the licence
// text of each package in it. A package without them fails the build.
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join, posix } from 'node:path';

const ROOT = join(import.meta.dirname, '..', '..');
const SEPARATOR = `\n\n${'='.repeat(80)}\n\n`;

const PACKAGE_FOLDER = /^[^:]*node_modules\/(?:@[^/]+\/)?[^/]+/;
const NOTICE_FILE = /^(?:licen[cs]es?|notice|copying|copyrightnotice)\b(?!.*\.(?:[cm]?[jt]s|json|map)$)/i;
const COPYRIGHT = /\bCopyright (?!notice)|©/;
/** The first words of the MIT, ISC and BSD licences, which also require the copyright line. */
const PERMISSION = /Permission is hereby granted|Permission to use, copy|Redistribution and use in/;
/** The Apache License and the Unlicense, which are complete without a copyright line. */
const STANDALONE_TERMS = /TERMS AND CONDITIONS FOR USE|released into the public domain/;

/**
 * The copyright lines of packages that declare the MIT License, but lack its text. Each line names
 * the holder that the package's README or package.json gives.
 */
const MIT_COPYRIGHTS = new Map([
  ['abstract-logging', 'Copyright (c) James Sumners'],
  ['format', 'Copyright 2010 - 2014 Sami Samhuri'],
  ['toggle-selection', 'Copyright (c) sudodoki'],
]);

const read = (...path) =>
  readFileSync(join(...path), 'utf8')
    .replaceAll('\r\n', '\n')
    .trim();

const isComplete = (text) => STANDALONE_TERMS.test(text) || (PERMISSION.test(text) && COPYRIGHT.test(text));

/** The texts of a folder's licence and notice files, including those in a folder `LICENSES`. */
function noticeFiles(folder) {
  const names = readdirSync(folder).filter((name) => NOTICE_FILE.test(name));
  return names.toSorted().flatMap((name) => {
    const path = join(folder, name);
    if (!statSync(path).isDirectory()) return read(path);
    return readdirSync(path)
      .toSorted()
      .map((file) => read(path, file));
  });
}

/** The README's section on the licence, if the section has a copyright line. */
function readmeNotice(folder) {
  const readme = readdirSync(folder).find((name) => /^readme\b/i.test(name));
  const sections = readme === undefined ? [] : read(folder, readme).split(/^#+ /m);
  return sections.filter((section) => /^licen[cs]e\b/i.test(section) && COPYRIGHT.test(section));
}

/** The texts that must accompany the package in this folder. Throws if they are incomplete. */
function noticesOf(folder) {
  const { name, license = '' } = JSON.parse(read(folder, 'package.json'));
  const files = noticeFiles(folder);
  if (files.some(isComplete)) return files;
  const texts = [...files, ...readmeNotice(folder).map((section) => section.trim())];
  if (texts.some(isComplete)) return texts;
  // Where a package offers a choice, we take the Apache License, which is also our own.
  if (
    license
      .replace(/^\((.*)\)$/, '$1')
      .split(' OR ')
      .includes('Apache-2.0')
  )
    return [...texts, read(ROOT, 'LICENSE')];
  if (MIT_COPYRIGHTS.has(name))
    return [...files, `${MIT_COPYRIGHTS.get(name)}\n\n${read(ROOT, 'scripts/licenses/mit.txt')}`];
  throw new Error(
    `cannot bundle ${name}: the package lacks a copyright line or the text of a known licence. ` +
      'See "Licences" in docs/reference/dependencies.md.',
  );
}

/**
 * Returns the notices of the packages that these files belong to, or '' if there are none. The
 * paths are relative to `root`, as in an esbuild metafile. Each text appears once, below the names
 * of its packages, one name per line: ../release/sbom.js reads those lines.
 */
export function bundledLicenses(paths, { root = ROOT, suffix = '' } = {}) {
  const packagesByText = new Map();
  for (const source of [...new Set(paths.map((path) => posix.dirname(path)))].toSorted()) {
    const folder = PACKAGE_FOLDER.exec(source)?.[0];
    if (folder === undefined) continue;
    const texts = noticesOf(join(root, folder));
    // A subfolder can hold code of other authors, with their own licence file.
    for (let inner = source; inner !== folder; inner = posix.dirname(inner))
      texts.push(...noticeFiles(join(root, inner)));
    const name = folder.split('node_modules/').at(-1) + suffix;
    for (const text of texts) packagesByText.set(text, (packagesByText.get(text) ?? new Set()).add(name));
  }
  return joinNotices([...packagesByText].map(([text, names]) => `${[...names].join('\n')}\n\n${text}`));
}

export const joinNotices = (notices) => notices.join(SEPARATOR);
