// Derives every name of a release from release.json, and its version from package.json.
// See docs/guides/release.md.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import process from 'node:process';

export const ROOT = join(import.meta.dirname, '../..');

export const read = (path) => readFileSync(join(ROOT, path), 'utf8');

export function refuse(...problems) {
  for (const problem of problems) process.stderr.write(`error: ${problem}\n`);
  process.exit(1);
}

/** Without a repository, the names are only good for installing from files. */
export function readNames() {
  const { version } = JSON.parse(read('package.json'));
  const { repository, registry, scope: chosen } = JSON.parse(read('release.json'));
  // npm, Python and Go spell and order pre-releases differently.
  if (!/^\d+\.\d+\.\d+$/.test(version)) refuse(`package.json: the version ${version} is not X.Y.Z`);
  // Go requires the major version in the path from 2 on.
  const major = Number.parseInt(version, 10);
  const goFolder = major < 2 ? 'sdk/go' : `sdk/go/v${major}`;
  if (repository === '') {
    const goModule = `example.org/qed/${goFolder}`;
    return { version, server: 'qed', client: 'qed-client', wheel: 'qed-client', goModule };
  }

  if (!/^[A-Za-z\d][\w-]*\/[A-Za-z\d][\w.-]*$/.test(repository) || repository.endsWith('.git'))
    refuse(`release.json: the repository "${repository}" is not OWNER/NAME`);
  const scope = chosen || repository.split('/')[0].toLowerCase();
  if (!/^[a-z\d]+(?:[-_][a-z\d]+)*$/.test(scope))
    refuse(`release.json: the scope "${scope}" must consist of lower-case letters, digits and hyphens`);
  if (!/^[a-z\d-]+(?:\.[a-z\d-]+)+(?::\d+)?$/.test(registry))
    refuse(`release.json: the registry "${registry}" is not the host name of a container registry`);
  const image = `${registry}/${repository.toLowerCase()}`;
  return {
    version,
    repository,
    url: `https://github.com/${repository}`,
    server: `@${scope}/qed`,
    client: `@${scope}/qed-client`,
    wheel: `${scope}-qed-client`,
    goModule: `github.com/${repository}/${goFolder}`,
    // Go finds the versions of a module in a subdirectory by tags with that prefix.
    goTag: `sdk/go/v${version}`,
    image,
    charts: `oci://${image}/charts`,
  };
}

/**
 * The committed files that disagree with the names or the version, with their correct text. Go
 * reads the module's path from the repository, so a build cannot fill it in.
 */
export function staleFiles({ version, goModule, url }) {
  const committed = /^module (\S+)$/m.exec(read('sdk/go/go.mod'))[1];
  const goFiles = readdirSync(join(ROOT, 'sdk/go'), { recursive: true }).filter((name) =>
    /\.(?:go|mod|md)$/.test(name),
  );
  const verifier = url ? `${url}/releases/latest/download/verifier.html` : 'install.md#from-a-release';
  const edits = [
    ...goFiles.map((name) => [`sdk/go/${name}`, committed, goModule]),
    ['examples/sdks/tour.go', committed, goModule],
    [
      'examples/sdks/go.mod',
      /^require .*\n\nreplace \S+/gm,
      `require ${goModule} v${version}\n\nreplace ${goModule}`,
    ],
    ['sdk/python/pyproject.toml', /^version = .*/gm, `version = "${version}"`],
    ['deploy/chart/Chart.yaml', /^(version|appVersion): .*/gm, `$1: ${version}`],
    ['docs/guides/keep-evidence.md', /(?<=from a release of qed\]\()[^)]+/g, verifier],
  ];
  return edits
    .map(([path, pattern, replacement]) => ({ path, text: read(path).replaceAll(pattern, replacement) }))
    .filter(({ path, text }) => text !== read(path));
}

export function requireSynced(names) {
  const stale = staleFiles(names).map(({ path }) => path);
  if (stale.length > 0)
    refuse(`${stale.join(', ')}: the name or version is out of date. Run \`npm run sync-names\` and commit.`);
}
