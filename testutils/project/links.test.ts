// Links in Markdown, and documentation paths named in any other file, must resolve.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { ROOT } from './sources.ts';

const FOLDERS = ['.ci', 'agents', 'cmd', 'deploy', 'docs', 'examples', 'scripts', 'sdk', 'src', 'testutils'];
/** Installed packages, and caches such as .venv. */
const GENERATED = /^(?:\.|node_modules$|__pycache__$)/;
const LINK = /\]\(([^)\s]+)[^)]*\)|\b(?:src|href)="([^"]+)"|^\[[^\]^]+\]: +(\S+)/gm;
const MENTION = /(?<![\w-])(?:docs\/[\w/-]+|deploy\/(?:cluster\/)?README)\.md(?:#[\w-]+)?/g;

function filesIn(folder: string): string[] {
  return readdirSync(join(ROOT, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = posix.join(folder, entry.name);
    if (entry.isFile()) return [path];
    const isSource = folder === '.' ? FOLDERS.includes(entry.name) : !GENERATED.test(entry.name);
    return entry.isDirectory() && isSource ? filesIn(path) : [];
  });
}

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
const prose = (page: string): string => read(page).replace(/^ *(`{3,}).*?^ *\1$/gms, '');

/** The anchors that GitHub derives from the headings of a page. */
function anchorsOf(page: string): Set<string> {
  const anchors = new Set<string>();
  for (const [, heading] of prose(page).matchAll(/^#+ (.*)$/gm)) {
    const text = heading!.replace(/\]\([^)]*\)/g, '').toLowerCase();
    const slug = text.replace(/[^\p{L}\p{N}_ -]/gu, '').replaceAll(' ', '-');
    let anchor = slug;
    for (let count = 1; anchors.has(anchor); count++) anchor = `${slug}-${count}`;
    anchors.add(anchor);
  }
  return anchors;
}

/** The relative links of a page, as paths from the root with their anchors. */
function linksOf(page: string): string[] {
  const text = prose(page).replace(/`[^`\n]*`/g, '');
  return Array.from(text.matchAll(LINK), ([, inline, html, reference]) => (inline ?? html ?? reference)!)
    .filter((link) => !/^[a-z]+:/.test(link))
    .map((link) => (link.startsWith('#') ? page + link : posix.join(posix.dirname(page), link)));
}

function resolves(target: string): boolean {
  const [path = '', anchor] = target.split('#');
  if (!existsSync(join(ROOT, path))) return false;
  return anchor === undefined || !path.endsWith('.md') || anchorsOf(path).has(anchor);
}

function broken(sources: readonly string[], targetsOf: (file: string) => string[]): string[] {
  const references = sources.flatMap((file) => targetsOf(file).map((target) => ({ file, target })));
  expect(references.length).toBeGreaterThan(50);
  return references.filter(({ target }) => !resolves(target)).map(({ file, target }) => `${file}: ${target}`);
}

const files = filesIn('.');
const pages = files.filter((file) => file.endsWith('.md'));

it('every relative link in Markdown resolves', () => {
  expect(broken(pages, linksOf)).toEqual([]);
});

it('every documentation path named in a file resolves', () => {
  expect(broken(files, (file) => read(file).match(MENTION) ?? [])).toEqual([]);
});

it('the index lists every page', () => {
  const listed = ['docs/README.md', ...linksOf('docs/README.md')];
  expect(pages.filter((page) => page.startsWith('docs/') && !listed.includes(page))).toEqual([]);
});

it('every shared resource of the security model links to a test, or says why it needs none', () => {
  const sections = read('docs/design/security.md').split('\n#');
  const lines = sections.find((text) => text.startsWith('## Shared resources'))!.split('\n');
  const rows = lines.filter((line) => line.startsWith('|')).slice(2);
  expect(rows.length).toBeGreaterThan(20);
  expect(rows.filter((row) => !/\.test\.ts\)|^ None: /.test(row.split('|').at(-2)!))).toEqual([]);
});
