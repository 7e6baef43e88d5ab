import { setImmediate as settle } from 'node:timers/promises';
import { portableHash } from '../../../core/crypto/hash.ts';
import { labelDigest } from '../../../core/protocol/labels.ts';
import { ACTORS_MAX } from '../../../client/viewer/messages.ts';
import { type Remains } from './erased-actors.ts';
import { Names } from './names.ts';

const tenant = { name: 'acme', key: new Uint8Array(16).fill(1) };
const NOW = 1_000;

const erased = (labels: readonly string[], more: Partial<Remains> = {}): Remains => ({
  payloadStatus: 'erased',
  labelDigests: labels.map((label) => labelDigest(portableHash, label, tenant)),
  givenLabelCount: 0,
  expiresAt: 0,
  ...more,
});

/** A host that answers when the test says so. */
function open() {
  const pending: ((answer: unknown) => void)[] = [];
  const names = new Names({
    tenant,
    ask: () => new Promise((resolve) => pending.push(resolve)),
    sleep: () => Promise.resolve(),
    onChange: () => undefined,
  });
  function read(event: Remains) {
    const { actor, onBehalfOf } = names.actorsOf(event, NOW);
    return [actor?.value, onBehalfOf?.value];
  }
  function answer(ids: readonly unknown[] | undefined) {
    pending.shift()!(ids?.map((id) => [id, '']));
    return settle();
  }
  return { names, pending, read, answer };
}

const NOBODY = [undefined, undefined];
const BY_ANN = erased(['actor.id:ann']);

it.each([
  ['both roles', erased(['onBehalfOf.id:bob', 'actor.id:ann']), ['ann', 'bob']],
  [
    'a listed person for whom another acted',
    erased(['actor.id:eve', 'onBehalfOf.id:bob']),
    [undefined, 'bob'],
  ],
  ['no target', erased(['actor.id:eve', 'targets.id:ann']), NOBODY],
  ['no label that the writer gave', erased(['actor.id:ann', 'actor.id:eve'], { givenLabelCount: 1 }), NOBODY],
  [
    'a derived label beside a given one',
    erased(['actor.id:ann', 'actor.id:bob'], { givenLabelCount: 1 }),
    ['bob', undefined],
  ],
  ['neither of two in one role', erased(['actor.id:ann', 'actor.id:bob']), NOBODY],
  ['an actor until the expiry date', { ...BY_ANN, expiresAt: NOW + 1 }, ['ann', undefined]],
  ['nobody after the expiry date', { ...BY_ANN, expiresAt: NOW }, NOBODY],
  ['nobody in an expired event', { ...BY_ANN, payloadStatus: 'expired' }, NOBODY],
  ['nobody in a withheld event', { ...BY_ANN, payloadStatus: 'withheld' }, NOBODY],
] as const)('names %s', async (_, event, expected) => {
  const { read, answer } = open();
  read(BY_ANN);
  await answer(['ann', 'bob', null, '\ud800']);
  expect(read(event)).toEqual(expected);
});

it('asks only for an erased event, once, and again after a failure', async () => {
  const { pending, read, answer } = open();
  for (const payloadStatus of ['present', 'expired', 'withheld'] as const) read({ ...BY_ANN, payloadStatus });
  expect(pending).toHaveLength(0);
  read(BY_ANN);
  read(BY_ANN);
  expect(pending).toHaveLength(1);
  await answer(undefined);
  read(BY_ANN);
  await answer(['ann']);
  expect([read(BY_ANN)[0], pending.length]).toEqual(['ann', 0]);
});

it('forgets the list, and ignores an answer from before that', async () => {
  const { names, read, answer } = open();
  read(BY_ANN);
  await answer(['ann']);
  names.forget();
  expect(read(BY_ANN)).toEqual(NOBODY);
  names.forget();
  await answer(['ann']);
  expect(read(BY_ANN)).toEqual(NOBODY);
});

it('reads a bounded list', async () => {
  const { read, answer } = open();
  read(BY_ANN);
  await answer([...Array<string>(ACTORS_MAX).fill(''), 'ann']);
  expect(read(BY_ANN)).toEqual(NOBODY);
});
