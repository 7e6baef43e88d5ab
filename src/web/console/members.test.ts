// Cosignature status and operator advice.
import { openCheckpoint } from '../../crypto/checkpoint.ts';
import { trustKey } from '../../verify/trust.ts';
import { parsePolicy } from '../../crypto/policy.ts';
import { createCosigner } from '../../crypto/signer.ts';
import { addSignatures } from '../../crypto/note.ts';
import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { keyOfSeed, signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { digestOf } from '../../../testutils/reference/balloon.ts';
import {
  adviseOnCluster,
  adviseOnHealth,
  readAlerts,
  readMembers,
  readPublished,
  type Member,
} from './members.ts';

const log = signedLog([[digestOf('a')]]);
const { checkpoint } = log.signedSnapshot(0);
const nodes = [1, 2].map((seed) => createCosigner(`example.org/log/node${seed}`, keyOfSeed(10 + seed)));

const cosigned = nodes.reduce(
  (note, node, at) => addSignatures(note, node.cosign(openCheckpoint(checkpoint, log.trust.log), 1_000 + at)),
  checkpoint,
);

it('lists cosigners and marks unknown keys as unverified', () => {
  const trust = trustKey(log.trust.log, parsePolicy(`witness a ${nodes[0]!.vkey}\nquorum none\n`));
  expect(readPublished(cosigned, trust)).toMatchObject({
    size: 1,
    vouching: [
      { name: 'example.org/log/node2', time: 1_001_000, isChecked: false },
      { name: 'example.org/log/node1', time: 1_000_000, isChecked: true },
    ],
  });
  const forged = cosigned.replace(/(node1 .{20})./, '$1x');
  expect(codeOf(() => readPublished(forged, trust))).toBe('signature-invalid');
});

const member = (nodeId: string, change: Partial<Member> = {}): Member => ({
  nodeId,
  httpAddr: '',
  isVoter: true,
  isLeader: false,
  isSelf: false,
  roundTripMs: 1,
  eventsBehind: 0,
  ...change,
});

it('counts how many more nodes may fail', () => {
  const leader = member('a', { isLeader: true, isSelf: true, roundTripMs: undefined });
  const gone = { roundTripMs: undefined };
  const advise = (...members: Member[]) => adviseOnCluster([leader, ...members]);
  expect(advise()).toMatchObject({ tone: 'good' });
  expect(advise(member('b'), member('c')).title).toBe('The cluster tolerates 1 node failure');
  expect(advise(member('b'), member('c', gone))).toEqual({
    tone: 'warn',
    title: 'The cluster cannot tolerate another node failure',
    remedy: 'Restart c, or check the network.',
  });
  expect(advise(member('b', gone), member('c', gone))).toMatchObject({ tone: 'bad' });
  expect(advise(...['b', 'c', 'd', 'e'].map((name) => member(name))).title).toBe(
    'The cluster tolerates 2 node failures',
  );
  expect(adviseOnCluster([member('a', { isSelf: true })])).toMatchObject({ tone: 'bad' });
});

it('derives advice from the health check', () => {
  expect(adviseOnHealth('{"status":"ready"}').tone).toBe('good');
  expect(adviseOnHealth('{"status":"ready","warning":"look"}')).toMatchObject({
    tone: 'warn',
    remedy: 'look',
  });
  const bad = adviseOnHealth('{"status":"not ready","code":"store-failed","reason":"the disk is full"}');
  expect(bad).toMatchObject({ tone: 'bad', title: 'This node is not ready: the disk is full' });
  expect(bad.remedy).toMatch(/\w/);
  expect(adviseOnHealth('<html>').tone).toBe('bad');
});

it('treats malformed responses as empty', () => {
  for (const json of [null, 1, [], {}, { members: 1, stores: 1 }]) {
    expect(readMembers(json)).toEqual([]);
    expect(readAlerts(json)).toEqual({ alerts: [], stores: 0, errors: [] });
  }
  expect(readMembers({ members: [null] })).toHaveLength(1);
  expect(readAlerts({ stores: [null, { name: 'a', error: 'gone', alerts: [null] }] }).errors).toEqual([
    'a: gone',
  ]);
});
