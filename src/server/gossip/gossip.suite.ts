// Tests what every implementation of Gossip must do. The implementation under test opens the
// members, and the suite connects and closes them.
import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { MESSAGE_BYTES_MAX, type Gossip, type Message, type Verdict } from './gossip.ts';
import { type InboxLimits } from './inbox.ts';
import { codeOfPromise } from '../../../testutils/fixtures/error-code.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';

type OpenMember = (options?: { readonly limits?: Partial<InboxLimits> }) => Promise<Gossip>;

const TOPIC = 'test/topic';

/** Rejects words that begin with "bad", and ignores those that begin with "old". */
function validateMessage({ data }: Message): Verdict {
  const text = new TextDecoder().decode(data);
  if (text.startsWith('bad')) return 'reject';
  return text.startsWith('old') ? 'ignore' : 'accept';
}

interface TestSubscriber {
  readonly gossip: Gossip;
  readonly heard: string[];
  readonly judged: string[];
  readonly authors: Set<string>;
}

function listen(gossip: Gossip, verdict: (message: Message) => Verdict = validateMessage): TestSubscriber {
  const ear: TestSubscriber = { gossip, heard: [], judged: [], authors: new Set() };
  gossip.subscribe(TOPIC, {
    validate(message) {
      ear.judged.push(new TextDecoder().decode(message.data));
      return verdict(message);
    },
    receive({ data, author }) {
      ear.heard.push(new TextDecoder().decode(data));
      ear.authors.add(author);
    },
  });
  return ear;
}

async function connect(from: Gossip, to: Gossip): Promise<void> {
  expect(await from.dial(to.addresses()[0]!)).toBe(to.id);
}

export function gossipSuite(name: string, openMember: OpenMember): void {
  describe(name, () => {
    const opened: Gossip[] = [];
    const open: OpenMember = async (options) => {
      const gossip = await openMember(options);
      opened.push(gossip);
      return gossip;
    };
    afterEach(async () => {
      await Promise.all(opened.splice(0).map((gossip) => gossip.close()));
    });

    /** A line of members, each connected to the next one. Messages travel along it. */
    async function line(count: number, limits: Partial<InboxLimits> = {}): Promise<TestSubscriber[]> {
      const ears: TestSubscriber[] = [];
      for (let i = 0; i < count; i++) ears.push(listen(await open({ limits })));
      for (let i = 1; i < count; i++) await connect(ears[i]!.gossip, ears[i - 1]!.gossip);
      let round = 0;
      await until('the line carries messages', async () => {
        await ears[0]!.gossip.publish(TOPIC, encodeUtf8(`hello ${round++}`));
        return ears.at(-1)!.heard.length > 0;
      });
      return ears;
    }

    const print = (ear: TestSubscriber, text: string): Promise<number> =>
      ear.gossip.publish(TOPIC, encodeUtf8(text));
    const receives = (ear: TestSubscriber, text: string): Promise<void> =>
      until(`"${text.slice(0, 40)}" is received`, () => ear.heard.includes(text));
    const last = (ears: readonly TestSubscriber[]): TestSubscriber => ears.at(-1)!;

    it('relays a message once and identifies its author', async () => {
      const ears = await line(3);
      await print(ears[0]!, 'news');
      await print(ears[0]!, 'more');
      await Promise.all([
        receives(ears[1]!, 'news'),
        receives(last(ears), 'news'),
        receives(last(ears), 'more'),
      ]);
      expect(last(ears).heard.filter((text) => text === 'news')).toHaveLength(1);
      expect([...last(ears).authors]).toEqual([ears[0]!.gossip.id]);
      expect(ears[0]!.heard).toEqual([]);
      expect(last(ears).gossip.stats().accepted).toBe(last(ears).heard.length);
    });

    it('does not forward rejected or ignored messages', async () => {
      const [attacker, middle, end] = (await line(3)) as [TestSubscriber, TestSubscriber, TestSubscriber];
      await print(attacker, 'bad: forged');
      await print(attacker, 'old: stale');
      await print(attacker, 'the end');
      await receives(end, 'the end');
      await until('both are validated', () =>
        ['bad: forged', 'old: stale'].every((text) => middle.judged.includes(text)),
      );
      expect(end.judged.filter((text) => !text.startsWith('hello'))).toEqual(['the end']);
      expect(middle.gossip.stats()).toMatchObject({ rejected: 1, ignored: 1 });
    });

    it('rejects a message if the validator throws', async () => {
      const a = listen(await open());
      const b = listen(await open(), () => {
        throw new Error('no');
      });
      await connect(a.gossip, b.gossip);
      await until('a rejection', async () => {
        await print(a, 'x');
        return b.gossip.stats().rejected > 0;
      });
      expect(b.heard).toEqual([]);
    });

    it('drops and counts messages over the rate limit, then recovers', async () => {
      // Low enough that even a busy machine exceeds it.
      const ears = await line(3, { rate: 5, burst: 20 });
      await Promise.all(Array.from({ length: 120 }, (_, i) => print(ears[0]!, `flood ${i}`)));
      await until('drops', () => ears[1]!.gossip.stats().dropped > 40);
      expect(last(ears).heard.filter((text) => text.startsWith('flood')).length).toBeLessThan(80);
      await until('a later message comes through', async () => {
        await print(ears[0]!, 'later');
        return last(ears).heard.includes('later');
      });
    });

    it('disconnects only the peer that keeps sending invalid messages', async () => {
      const [attacker, middle, honest] = (await line(3, { strikesMax: 4 })) as [
        TestSubscriber,
        TestSubscriber,
        TestSubscriber,
      ];
      for (let i = 0; i < 4; i++) await print(attacker, `bad ${i}`);
      await until(
        'the attacker is disconnected',
        () => !middle.gossip.peers().some(({ id }) => id === attacker.gossip.id),
      );
      expect(middle.gossip.stats().muted).toBe(1);
      await until('the attacker cannot reconnect', async () => {
        await attacker.gossip.dial(middle.gossip.addresses()[0]!).catch(() => undefined);
        return !middle.gossip.peers().some(({ id }) => id === attacker.gossip.id);
      });
      await print(honest, 'still here');
      await receives(middle, 'still here');
    });

    it('detects a self-dial and reports unreachable addresses', async () => {
      const gossip = await open();
      expect(await gossip.dial(gossip.addresses()[0]!)).toBe(gossip.id);
      expect(gossip.peers()).toEqual([]);
      const gone = await open();
      const [address] = gone.addresses();
      await gone.close();
      expect(await codeOfPromise(gossip.dial(address!))).toBe('unreachable');
    });

    it('reports new subscribers and removes closed peers', async () => {
      const a = listen(await open());
      const b = listen(await open());
      const reported: string[] = [];
      a.gossip.onListener((id) => reported.push(id));
      await connect(b.gossip, a.gossip);
      await until('the listener', () => reported.includes(b.gossip.id));
      expect(a.gossip.peers().map(({ id }) => id)).toEqual([b.gossip.id]);
      await b.gossip.close();
      await until('the peer is removed', () => a.gossip.peers().length === 0);
    });

    it('delivers a maximum-size message, and none after unsubscribing', async () => {
      const ears = await line(2);
      const long = 'x'.repeat(MESSAGE_BYTES_MAX);
      await print(ears[0]!, long);
      await receives(ears[1]!, long);
      const unsubscribe = ears[1]!.gossip.subscribe('other', {
        validate: () => 'accept',
        receive: () => undefined,
      });
      unsubscribe();
      await ears[0]!.gossip.publish('other', encodeUtf8('no subscriber remains'));
      await print(ears[0]!, 'done');
      await receives(ears[1]!, 'done');
      expect(ears[1]!.heard.filter((text) => text === 'no subscriber remains')).toEqual([]);
    });
  });
}
