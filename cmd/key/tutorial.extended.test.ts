// Runs docs/guides/tenants.md as written.
import { runWalkThrough } from '../../testutils/e2e/harness/walk-through.ts';

const CHECKS = `
  qed erase --query alice --reason "request 17" --yes
  qed search alice --count 2>&1
  qed key revoke acme-app
  echo "key=$acme"; qed search -k "$acme" --count 2>&1 || echo "revoked=$?"`;

it('runs the tenant guide as written', async () => {
  const output = await runWalkThrough('../guides/tenants.md', { after: CHECKS });
  expect(output).toMatch(/http:\S+\/#token=\S+~YWNtZQ~\S+/);
  expect(output).toContain('Erased 1 payload');
  expect(output).toMatch(/^0\nVerify: OK: 0 matches.*\s+1 erased event/m);
  expect(output).toContain('Revoked acme-app');
  expect(output).toMatch(/^key=qed_[\w-]{43}~YWNtZQ~[0-9a-f]{32}$/m);
  expect(output).toContain('(unauthorized)');
  expect(output).toContain('revoked=2');
});
