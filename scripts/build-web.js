// Part of `npm run build`: bundles the console, the API viewer and the lab into dist/web.
// src/server/api/console-routes.ts serves them. watch.html and verifier.html need no server.
import { createHash } from 'node:crypto';
import { appendFileSync, copyFileSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { build } from 'esbuild';
import { bundledLicenses, joinNotices } from './licenses/bundled.js';
import { SWAGGER, swaggerUiLicenses } from './licenses/swagger-ui.js';
import { renderGuide } from './render-guide.js';

const ROOT = join(import.meta.dirname, '..');
const OUT = join(ROOT, 'dist/web');
const COPIED = ['index.html', 'console.svg'];
const WEB = join(ROOT, 'src/web');
const SWAGGER_FILES = ['swagger-ui.css', 'swagger-ui-bundle.js'];
const ML_DSA = '@noble/post-quantum/ml-dsa.js';
const SCENARIOS = join(WEB, 'watch/scenarios');

const shared = {
  absWorkingDir: ROOT,
  outdir: OUT,
  bundle: true,
  minify: true,
  format: 'esm',
  platform: 'browser',
  target: 'es2023',
  jsx: 'automatic',
  jsxImportSource: 'preact',
  logLevel: 'warning',
  metafile: true,
};
/** The source files of all bundles so far. */
const bundled = [];

rmSync(OUT, { recursive: true, force: true });
// The console imports ML-DSA only if a policy needs it. The offline verifier has to contain it.
await writeBundles({ entryPoints: [{ in: ML_DSA, out: 'ml-dsa' }] });
await writeBundles({
  alias: { [ML_DSA]: './ml-dsa.js' },
  external: ['./ml-dsa.js'],
  entryPoints: [
    { in: 'src/web/console/main.tsx', out: 'console' },
    { in: 'src/web/console/console.css', out: 'console' },
    { in: 'src/web/admin/main.tsx', out: 'admin' },
    { in: 'src/web/admin/admin.css', out: 'admin' },
    { in: 'src/web/docs/main.tsx', out: 'docs' },
  ],
});
// Not minified, because applications copy and review it.
await writeBundles({ entryPoints: [{ in: 'src/client/viewer/mount.ts', out: 'viewer' }], minify: false });
await writeBundles({
  outdir: join(OUT, 'lab'),
  entryPoints: [
    { in: 'src/web/lab/main.tsx', out: 'lab' },
    { in: 'src/web/lab/lab.css', out: 'lab' },
    { in: 'src/web/lab/timer-worker.tsx', out: 'alarm' },
  ],
});

await writeCatalogs();
copyFileSync(join(WEB, 'lab/index.html'), join(OUT, 'lab/index.html'));
for (const name of COPIED) copyFileSync(join(WEB, 'console', name), join(OUT, name));
// The administration pages are the console's document with their own script and styles.
const consolePage = readFileSync(join(OUT, 'index.html'), 'utf8');
writeFileSync(join(OUT, 'admin.html'), consolePage.replace(/"console\.(css|js)"/g, '"admin.$1"'));
copyFileSync(join(WEB, 'docs/docs.html'), join(OUT, 'docs.html'));
const guide = readFileSync(join(ROOT, 'docs/guides/keep-evidence.md'), 'utf8');
writeFileSync(join(OUT, 'keep-evidence.html'), renderGuide(guide));
for (const name of SWAGGER_FILES) copyFileSync(join(ROOT, SWAGGER, name), join(OUT, name));

const swaggerLicenses = swaggerUiLicenses();
// The first line of Swagger UI's bundle refers to this file.
writeFileSync(join(OUT, 'swagger-ui-bundle.js.LICENSE.txt'), `${swaggerLicenses}\n`);

const scenarios = readdirSync(SCENARIOS).map((name) => readFileSync(join(SCENARIOS, name), 'utf8'));
await writeStandalone('watch/watch.html', {
  entryPoints: ['src/web/watch/standalone.tsx', 'src/web/watch/watch.css'],
  rules: "connect-src 'self'",
  data: scenarios,
});
await writeStandalone('verifier/verifier.html', {
  entryPoints: ['src/web/verifier/main.tsx', 'src/web/verifier/verifier.css'],
  rules: "require-trusted-types-for 'script'; trusted-types 'none'",
});
writeFileSync(join(OUT, 'LICENSES'), `${joinNotices([bundledLicenses(bundled), swaggerLicenses])}\n`);

/** Ends each bundle with the notices of its packages, because a browser gets no LICENSES file. */
async function writeBundles(options) {
  const { metafile } = await build({ ...shared, ...options });
  for (const [path, { inputs }] of Object.entries(metafile.outputs)) {
    bundled.push(...Object.keys(inputs));
    const licenses = bundledLicenses(Object.keys(inputs));
    if (licenses !== '') appendFileSync(join(ROOT, path), `/*!\n${licenses.replaceAll('*/', '* /')}\n*/\n`);
  }
}

/**
 * Writes the viewer's translations, one file each. Throws if one does not fit the English texts.
 */
async function writeCatalogs() {
  const folder = join(WEB, 'shared/texts');
  const { outputFiles } = await build({
    ...shared,
    entryPoints: [join(folder, 'check-catalog.ts')],
    write: false,
  });
  const { problemsOf, TRANSLATED } = await import(
    `data:text/javascript,${encodeURIComponent(outputFiles[0].text)}`
  );
  for (const language of TRANSLATED) {
    const path = join(folder, `${language}.json`);
    const catalog = JSON.parse(readFileSync(path, 'utf8'));
    const problems = problemsOf(language, catalog);
    if (problems.length > 0)
      throw new Error([`${path} does not fit the English texts`, ...problems].join('\n  '));
    writeFileSync(join(OUT, `texts-${language}.json`), JSON.stringify(catalog));
  }
}

/** Inlines code, styles and data, with a Content Security Policy that allows only those. */
async function writeStandalone(template, { entryPoints, rules, data = [] }) {
  const { outputFiles, metafile } = await build({ ...shared, entryPoints, write: false });
  const inputs = Object.values(metafile.outputs).flatMap((output) => Object.keys(output.inputs));
  bundled.push(...inputs);
  const [script, style] = ['.js', '.css'].map((ending) => {
    const { text } = outputFiles.find(({ path }) => path.endsWith(ending));
    // Escape closing tags, which would end the inline element.
    return text.trim().replaceAll('</', '<\\/');
  });
  const hashOf = (text) => `'sha256-${createHash('sha256').update(text).digest('base64')}'`;
  const policy = `default-src 'none'; script-src ${hashOf(script)}; style-src ${hashOf(style)}; ${rules}; base-uri 'none'; form-action 'none'`;
  const head = `<meta http-equiv="Content-Security-Policy" content="${policy}" />\n<style>${style}</style>`;
  const body = [
    ...data.map((text) => `<script type="application/x-ndjson">${text.replaceAll('<', '\\u003c')}</script>`),
    `<script type="module">${script}</script>`,
    // The page may be distributed without the LICENSES file.
    `<!--\n${bundledLicenses(inputs).replaceAll('--', '- -')}\n-->`,
  ].join('\n');
  const page = readFileSync(join(WEB, template), 'utf8')
    .replace('<title>', () => `${head}\n<title>`)
    .replace('</body>', () => `${body}\n</body>`);
  writeFileSync(join(OUT, basename(template)), page);
}
