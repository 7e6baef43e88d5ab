// qed verify after the key of a file was revoked.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createClient } from '../../src/client/index-node.ts';
import { splitView } from '../../src/verify/evidence/evidence.ts';
import { continueTrust } from '../../src/verify/trust.ts';
import { logTransport } from '../../testutils/fakes/log-transport.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { clientCommand } from './client.ts';
import { treeOf } from '../../src/client/save.ts';

function logOf(events: string, seed: number) {
  const log = logTransport({ seed, origin: `example.org/log/${seed}` });
  for (const event of events) log.log(event);
  return {
    ...log,
    client: createClient({ endpoints: ['http://log.example'], trust: log.vkey, transport: log.transport }),
  };
}

const current = logOf('abcde', 2);
const old = logOf('abc', 1);
const memberships = () =>
  Promise.all([logOf('ab', 1).client.membership('b'), logOf('xb', 1).client.membership('b')]);

/** Returns the exit code, and the text of the file afterwards. */
const verify = (text: string, flags: readonly string[], isRevoked = true) =>
  withTempDir(async (directory) => {
    const [file, trust] = [join(directory, 'file'), join(directory, 'trust')];
    writeFileSync(file, text);
    const cut = treeOf(await old.client.snapshot());
    writeFileSync(trust, continueTrust(old.vkey, current.trust.log, cut, isRevoked));
    const options = { configHome: directory, network: { transport: current.transport } };
    const { exitCode } = await runCommand(
      clientCommand,
      ['client', 'verify', file, '--trust', trust, ...flags],
      options,
    );
    return { exitCode, text: readFileSync(file, 'utf8') };
  });

it.each(['save', 'saveTlogProof'] as const)('refreshes only an honest result of %s', async (save) => {
  const [honest, forged] = await memberships();
  const [text, forgery] = [await honest[save](), await forged[save]()];
  expect(await verify(text, ['--event=b'], false)).toEqual({ exitCode: 0, text });
  expect(await verify(text, ['--event=b'])).toEqual({ exitCode: 2, text });
  const refreshed = await verify(text, ['--event=b', '--refresh']);
  expect(refreshed.exitCode).toBe(0);
  expect(await verify(refreshed.text, ['--event=b'])).toEqual(refreshed);
  expect(await verify(forgery, ['--event=b', '--refresh'])).toEqual({ exitCode: 1, text: forgery });
});

it('accepts evidence under an unrevoked past key, but never as the proof of an event', async () => {
  const [honest, forged] = await memberships();
  const text = JSON.stringify(
    splitView(old.trust.log, honest.signedSnapshot.checkpoint, forged.signedSnapshot.checkpoint),
  );
  expect((await verify(text, [], false)).exitCode).toBe(0);
  expect((await verify(text, ['--event=b'], false)).exitCode).toBe(2);
  expect((await verify(text, [])).exitCode).toBe(2);
});
