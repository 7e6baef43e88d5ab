// One member of the cluster, in this tab.
import { useEffect, useState } from 'preact/hooks';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { QedError } from '../../core/base/errors.ts';
import { asQedError, useCounter } from '../shared/hooks.tsx';
import { Note, ErrorNotice, Facts, Table } from '../shared/components.tsx';
import { formatCount } from '../shared/format.ts';
import { addressOf, MEMBERS_MAX } from './routing.ts';
import { connectRelay, openBrowserStore, randomBytes, createWorkerClock } from './browser-platform.tsx';
import { AddForm, Events } from './forms.tsx';
import { TabMember } from './tab-member.ts';
import { describeAgreement, describeCluster, viewOf, type MemberView, type View } from './view-model.ts';

export interface MemberPageProps {
  readonly number: number;
  readonly room: string;
}

const ROOM_BYTES = 4;

export function MemberPage({ number, room }: MemberPageProps) {
  const [{ tab, isTaken, failure }, setOpened] = useState<Opened>({});
  const [, redraw] = useCounter();
  useEffect(() => {
    openTabMember({ number, room }, redraw, () => setOpened({ isTaken: true })).then(
      (opened) => setOpened({ tab: opened }),
      (error: unknown) => setOpened((now) => (now.isTaken ? now : { failure: asQedError(error) })),
    );
  }, []);
  const view = tab && viewOf(tab);
  const title = view?.leader === number ? `#${number} leader` : `#${number}`;
  useEffect(() => {
    document.title = `${title} · qed lab`;
  }, [title]);

  if (isTaken) return <Taken number={number} />;
  const error = failure ?? tab?.failure ?? tab?.member?.log.status().failure;
  return (
    <>
      {error && <MemberError error={error} number={number} />}
      {tab?.isConnected === false && (
        <Note tone="warn" title="The relay is not responding">
          <p>
            Without it, the members cannot talk to each other. Is <code>qed lab</code> still running?
          </p>
        </Note>
      )}
      {view && tab.member ? (
        <JoinedMember view={view} number={number} room={room} add={tab.member.add} />
      ) : (
        !error && <Waiting number={number} room={room} />
      )}
    </>
  );
}

interface Opened {
  readonly tab?: TabMember;
  /** Another tab has this member now. */
  readonly isTaken?: boolean;
  readonly failure?: QedError;
}

async function openTabMember(
  { number, room }: MemberPageProps,
  onChange: () => void,
  onTaken: () => void,
): Promise<TabMember> {
  const clock = createWorkerClock();
  const taken = { close: (): unknown => undefined };
  const store = await openBrowserStore(`qed lab ${room} ${number}`, () => {
    taken.close();
    onTaken();
  });
  const connect = connectRelay({ number, room }, clock);
  const tab = await TabMember.open({
    number,
    room,
    store,
    connect,
    clock,
    random: randomBytes,
    now: Date.now,
    onChange,
  });
  taken.close = () => tab.close();
  exposeConsoleApi(tab);
  return tab;
}

/** `qed.add('test', 'value')` in the developer console of this tab. */
function exposeConsoleApi(tab: TabMember): void {
  const member = () => {
    if (tab.member) return tab.member;
    throw new QedError('busy', 'this member has not joined its cluster yet');
  };
  const qed = {
    add: async (key: string, value: unknown) => `logged at version ${await member().add(key, value)}`,
    state: () => {
      const { snapshot } = member().state.balloon;
      return (
        snapshot && {
          version: snapshot.version,
          historyDigest: encodeHex(snapshot.historyDigest),
          hyperDigest: encodeHex(snapshot.hyperDigest),
        }
      );
    },
    members: () => viewOf(tab)?.members,
  };
  Object.assign(globalThis, { qed });
}

function Taken({ number }: { readonly number: number }) {
  return (
    <Note tone="plain" title={`Member ${number} runs in another tab now`}>
      <p>
        Only one tab can have its key and its log.{' '}
        <button type="button" class="link" onClick={() => location.reload()}>
          Run it here
        </button>
      </p>
    </Note>
  );
}

function MemberError({ error, number }: { readonly error: QedError; readonly number: number }) {
  const [other] = useState(() => encodeHex(randomBytes(ROOM_BYTES)));
  if (error.code !== 'node-mismatch') return <ErrorNotice error={error} />;
  return (
    <Note tone="bad" title={`Rejected: member ${number} has a different key`}>
      <p>
        This member number is bound to the key of the first browser that used it. Use a different number,
        return to that browser, or <a href={addressOf(0, other)}>create a new cluster</a>.
      </p>
    </Note>
  );
}

function Waiting({ number, room }: MemberPageProps) {
  return (
    <section>
      <h1>Member {number} is waiting to join</h1>
      {number > 0 && (
        <p>
          The cluster is bootstrapped by{' '}
          <a href={addressOf(0, room)} target="_blank">
            member 0
          </a>
          .
        </p>
      )}
    </section>
  );
}

interface JoinedMemberProps extends MemberPageProps {
  readonly view: View;
  readonly add: (key: string, value: string) => Promise<number>;
}

function JoinedMember({ view, number, room, add }: JoinedMemberProps) {
  const { isGood, text } = describeAgreement(view);
  const { size, snapshot, members, events, refused } = view;
  return (
    <>
      {refused.map((other) => (
        <Note key={other} tone="bad" title={`An unknown peer claims to be member ${other}`}>
          <p>Its key does not match the one registered for this number, so all members reject it.</p>
        </Note>
      ))}
      <section>
        <h1>
          Member {number} holds {size} {size === 1 ? 'event' : 'events'}
        </h1>
        <div role="status">
          <ul class="checks">
            <li class={isGood ? 'good' : undefined}>{text}</li>
            <li>{describeCluster(view)}</li>
          </ul>
        </div>
        {snapshot && (
          <Facts
            facts={{
              'History digest': <code>{encodeHex(snapshot.historyDigest)}</code>,
              'Hyper digest': <code>{encodeHex(snapshot.hyperDigest)}</code>,
            }}
          />
        )}
      </section>
      <AddForm add={add} />
      <Events events={events} />
      <Members members={members} room={room} />
    </>
  );
}

function Members({ members, room }: { readonly members: readonly MemberView[]; readonly room: string }) {
  const missing = Array.from({ length: MEMBERS_MAX }, (_, number) => number).filter((number) =>
    members.every((member) => member.number !== number),
  );
  return (
    <section>
      <h2>{formatCount(members.length, 'member')}</h2>
      <Table
        label="Members of the cluster"
        head={['Member', 'Role', 'Log', 'Key']}
        rows={members.map(({ number, isSelf, role, agreement, key }) => [
          isSelf ? (
            `${number}, this one`
          ) : (
            <a href={addressOf(number, room)} target="_blank">
              {number}
            </a>
          ),
          role,
          isSelf ? '' : agreement,
          <code>{key}…</code>,
        ])}
      />
      {missing[0] !== undefined && (
        <p>
          <a href={addressOf(missing[0], room)} target="_blank">
            Open member {missing[0]}
          </a>
        </p>
      )}
    </section>
  );
}
