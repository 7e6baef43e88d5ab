// Runs docs/guides/tenants.md as written.
import { readTutorial, runTutorial } from '../../testutils/e2e/harness/tutorial.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';

const CHECKS = `
  qed erase --query alice --reason "request 17" --yes
  qed search alice --count
  qed key revoke acme-app
  echo "key=$acme"; qed search -k "$acme" --count || echo "revoked=$?"`;

it('runs the tenant guide as written', async () => {
  await withTempDir(async (cwd) => {
    const { stdout, stderr } = await runTutorial(cwd, `${readTutorial('../guides/tenants.md')}\n${CHECKS}`);
    expect(stdout).toMatch(
      /writer=acme-app\] {2}alice viewed account 42\n0\n2\nhttp:\S+\/#token=\S+~YWNtZQ~\S+\nErased 2 payloads.*\n(?:.*\n)+0\nRevoked acme-app/,
    );
    expect(stdout).toMatch(/^key=qed_[\w-]{43}~YWNtZQ~[0-9a-f]{32}$/m);
    expect(stdout).toContain('revoked=2');
    expect(stderr).toMatch(/Verify: OK: 0 matches.*\s+2 erased events/);
    expect(stderr).toContain('(unauthorized)');
  });
});
