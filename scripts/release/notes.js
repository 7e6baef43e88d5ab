// The text of a release's page. Only this text tells users to install a name from a registry, and
// it becomes public after every registry has accepted the release.

export function releaseNotes({ version, repository, url, server, client, wheel, goModule, image, charts }) {
  const page = (path) => `${url}/blob/v${version}/${path}`;
  return `See the [changelog](${page('CHANGELOG.md')}) and the [installation guide](${page('docs/guides/install.md')}).

| To get | Run |
| --- | --- |
| The server and the command \`qed\` | \`npm install --global ${server}@${version}\` |
| The embedded log, imported as \`qed\` | \`npm install qed@npm:${server}@${version}\` |
| The TypeScript client, imported as \`qed-client\` | \`npm install qed-client@npm:${client}@${version}\` |
| The Python client | \`pip install ${wheel}==${version}\` |
| The Go client | \`go get ${goModule}@v${version}\` |
| The image, for amd64 and arm64 | \`docker pull ${image}:${version}\` |
| The [Helm chart](${page('deploy/cluster/README.md#kubernetes')}) | \`helm pull ${charts}/qed --version ${version}\` |

To check and compare exports with only a browser, download [verifier.html](${url}/releases/download/v${version}/verifier.html),
and see [Keep evidence](${page('docs/guides/keep-evidence.md')}).

Verify downloaded files, and the image:

\`\`\`bash
sha256sum --check --ignore-missing SHA256SUMS
gh attestation verify FILE --repo ${repository}
gh attestation verify oci://${image}:${version} --repo ${repository}
\`\`\`
`;
}
