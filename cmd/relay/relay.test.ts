import { SCHEMA } from '../../src/delivery/relay/schema.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';

it('prints the schema without a database or a log', async () => {
  expect((await runQed(['relay', '--print-schema'])).out.trim()).toBe(SCHEMA);
});

it.each([
  ['--database-url mysql://db -k key', 'does not start with postgres://'],
  ['--database-url postgres://relay:12#x@db/shop', 'Percent-encode'],
  ['--database-url postgres://relay:a/b@db/shop', 'Percent-encode'],
  ['--database-url postgres://relay:a?b@db/shop', 'Percent-encode'],
  ['--database-url postgres://relay:a%23b@/shop?host=/run/postgresql', 'needs an API key'],
  ['--database-url postgres://db:5432/shop?user=relay@example.org', 'needs an API key'],
  ['--database-url postgres://db', 'needs an API key'],
  [`--database-url postgres://db -k qed_bound-${'a'.repeat(37)}`, 'suffix is missing'],
  ['--database-url postgres://db -k key -e https://log.example.org', '--trust must be given'],
  ['--database-url postgres://db/shop -k key', 'End DATABASE_URL with ?sslmode=verify-full'],
  ['--database-url postgres://db -k key --trust missing.txt', 'missing.txt'],
])('does not start with %s', async (flags, reason) => {
  expect((await runQed(['relay', ...flags.split(' ')])).err).toContain(reason);
});
