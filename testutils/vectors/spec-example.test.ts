// The example proofs in docs/reference/spec.md must verify, and its requests must work.
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import {
  verifyIncremental,
  verifyMembership,
  verifySignedSnapshot,
} from '../../src/core/protocol/proofs/verify.ts';
import { thresholdPolicy } from '../../src/core/crypto/policy.ts';
import { parseVkey } from '../../src/core/crypto/vkey.ts';
import { administrators, withApi } from '../fixtures/api-client.ts';
import { digestOf } from '../reference/balloon.ts';

const page = fileURLToPath(new URL('../../docs/reference/spec.md', import.meta.url));

describe('docs/reference/spec.md', () => {
  const blocks = [...readFileSync(page, 'utf8').matchAll(/^```(\S+) ?(\S*)\n(.*?)^```$/gms)];
  const [log, witness] = blocks
    .filter(([, kind]) => kind === 'vkey')
    .map(([, , , body]) => parseVkey(body!.trim()));
  const example = (name: string): Record<string, unknown> =>
    JSON.parse(blocks.find(([, , title]) => title === name)![3]!) as Record<string, unknown>;

  it('has an example that verifies', () => {
    const trust = { log: log!, policy: thresholdPolicy([witness!], 1) };
    const membership = example('membership');
    const found = verifyMembership(membership, { eventDigest: digestOf('b') }, trust);
    expect(found).toMatchObject({
      exists: true,
      version: 1,
      cosignatures: [{ name: witness!.name, time: 1_700_000_003 }],
    });
    const absence = { ...example('absence'), signedSnapshot: membership['signedSnapshot'] };
    expect(verifyMembership(absence, { eventDigest: digestOf('z') }, trust).exists).toBe(false);
    const start = verifySignedSnapshot(example('signedSnapshot'), { log: log! }).snapshot;
    verifyIncremental(example('incremental'), { start, end: found.snapshot });
  });

  it('has requests that get the responses shown', () =>
    withApi({ api: { access: administrators('my-key') } }, async ({ app }) => {
      const exchanges = blocks.filter(([, kind]) => kind === 'http').map(([, , , text]) => text!);
      expect(exchanges).toHaveLength(6);
      for (const exchange of exchanges) {
        const [head, payload, shown] = exchange.split('\n\n') as [string, string, string];
        const url = /^POST (\S+)/.exec(head)![1]!;
        const headers = Object.fromEntries(
          Array.from(head.matchAll(/^(\S+): (.*)$/gm), ([, name, value]) => [name!, value!]),
        );
        const response = await app.inject({ method: 'POST', url, headers, payload });
        expect([url, response.statusCode, response.json()]).toMatchObject([
          url,
          Number(shown.slice(0, 3)),
          JSON.parse(shown.slice(4)),
        ]);
      }
    }));
});
