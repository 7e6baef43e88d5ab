// The names of identifiers, and the titles of actions, fields and kinds of actors, from the host.
// Names and titles are unproven, and kept apart from the events: no proof contains them.
import { itemsOf } from '../../../core/base/json.ts';
import { IDS_MAX, type Caption, type Question } from '../../../client/viewer/messages.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { portableHash } from '../../../core/crypto/hash.ts';
import { labelDigest } from '../../../core/protocol/labels.ts';
import { type TenantKey } from '../../../core/protocol/tenant.ts';
import { type LoggedEvent } from '../../../core/verify/logged-event.ts';
import { revealControls } from '../../../client/display/reveal-controls.ts';
import { isAskable } from './askable.ts';
import { shortId } from './identifiers.ts';
import { findActors, mayNameActors, readActors, type ListedActors, type Remains } from './erased-actors.ts';

const CAPTION_CHARS = 100;
const PEOPLE_MAX = 20;
const OBJECTS_MAX = 20;
const TITLES_MAX = 2_000;
/**
 * Maximum number of cached names: far more than a page shows, so that a visible name is not evicted
 * repeatedly.
 */
const NAMES_MAX = 10_000;
/**
 * Delay that collects the identifiers of one rendering, or of a short scroll, into one question.
 */
const BATCH_MS = 20;
const RETRY_MS = 5_000;

/** Resolves with the host's captions, not yet validated, or undefined if it gave no answer. */
export type AskHost = (question: Question) => Promise<unknown>;

export interface NamesOptions {
  readonly ask: AskHost;
  /** The viewer's tenant, whose key blinds its label digests. */
  readonly tenant: TenantKey | undefined;
  /** Called when reading a name or title again may give another result. */
  readonly onChange: () => void;
  readonly sleep: (ms: number) => Promise<void>;
}

/** What else than actions a host can give titles. */
type Vocabulary = 'fields' | 'actorTypes';

export interface Directory {
  readonly names: ReadonlyMap<string, string>;
  readonly titles: ReadonlyMap<string, string>;
  /** False if the host left a question unanswered. */
  readonly isComplete: boolean;
}

/**
 * A cache of the host's names and titles. Reading a missing one asks the host for it. Every text is
 * one short, printable line.
 */
export class Names {
  readonly #options: NamesOptions;
  /** The answers so far, oldest first. Undefined for an identifier without a name. */
  readonly #names = new Map<string, string | undefined>();
  /** The identifiers in `#names`, by name. */
  readonly #namesakes = new Map<string | undefined, string[]>();
  /** The identifiers of the next question. Those that do not fit are read again after it. */
  readonly #wanted = new Set<string>();
  #isAsking = false;
  #hasCaptions = false;
  #hasAnswered = false;
  /** The titles, by action. Undefined until they are first read, and again after a failure. */
  #titles: ReadonlyMap<string, string> | undefined;
  /** The actions, by the hex digest of their label. */
  #actionsByDigest: ReadonlyMap<string, string> = new Map();
  /** The titles of each vocabulary. Empty while they are awaited, and unset after a failure. */
  readonly #vocabularies = new Map<Vocabulary, ReadonlyMap<string, string> | undefined>();
  /** The host's actors. Undefined until an erased row is read, and empty while they are awaited. */
  #actors: ListedActors | undefined;

  constructor(options: NamesOptions) {
    this.#options = options;
  }

  /** True once the host has given any name or title. */
  get hasCaptions(): boolean {
    return this.#hasCaptions;
  }

  /**
   * True once the host has answered, which a request for the titles tests. Stays false in a plain
   * iframe, whose page never answers.
   */
  hasHost(): boolean {
    this.titles();
    return this.#hasAnswered;
  }

  nameOf(id: string): string | undefined {
    if (!this.#names.has(id) && isAskable(id) && this.#wanted.size < IDS_MAX) {
      this.#wanted.add(id);
      if (!this.#isAsking) void this.#askForNames();
    }
    return this.#names.get(id);
  }

  /** The end of an identifier, long enough to tell it from the known others with its name. */
  shortIdOf(id: string): string {
    return shortId(id, this.#namesakes.get(this.#names.get(id)));
  }

  /** The names of any number of identifiers, up to the first question that gets no answer. */
  async lookUp(
    wanted: readonly string[],
    signal?: AbortSignal,
  ): Promise<{ readonly names: ReadonlyMap<string, string>; readonly hasFailed: boolean }> {
    const names = new Map<string, string>();
    // A page with a plain iframe never answers, and each question would run into its timeout.
    const askable = this.#hasAnswered ? [...new Set(wanted)].filter(isAskable) : [];
    for (let start = 0; start < askable.length; start += IDS_MAX) {
      const answer = await this.#options.ask({ about: 'names', ids: askable.slice(start, start + IDS_MAX) });
      signal?.throwIfAborted();
      if (answer === undefined) return { names, hasFailed: true };
      for (const [id, name] of readCaptions(answer, IDS_MAX)) names.set(id, name);
    }
    return { names, hasFailed: false };
  }

  /** All titles, by action. */
  titles(): ReadonlyMap<string, string> {
    if (this.#titles) return this.#titles;
    void this.#askForTitles();
    return (this.#titles = new Map());
  }

  /** The title of a field, by its whole path or by its name in the details or the changes. */
  fieldTitleOf(path: string): string | undefined {
    const titles = this.#titlesOf('fields');
    return titles?.get(path) ?? titles?.get(path.replace(/^(?:context|metadata(?:\.changes)?)\./, ''));
  }

  actorTypeTitleOf(type: string): string | undefined {
    return this.#titlesOf('actorTypes')?.get(type);
  }

  /** The action of an erased or expired event, if the host lists it. */
  actionOf({ labelDigests = [] }: Pick<LoggedEvent, 'labelDigests'>): string | undefined {
    if (this.titles().size === 0) return undefined;
    const actions = labelDigests.flatMap((digest) => this.#actionsByDigest.get(encodeHex(digest)) ?? []);
    // A writer can add a second action as a label. Without the payload, the true action is then
    // unknown.
    return actions.length === 1 ? actions[0] : undefined;
  }

  /** Who acted in an erased event, among the people whom the host lists. */
  actorsOf(event: Remains, now = Date.now()) {
    if (!this.#actors && mayNameActors(event, now)) void this.#askForActors();
    return findActors(event, this.#actors, now);
  }

  /** Asks the host for its current list of actors. Undefined if it gives no answer. */
  async lookUpActors(): Promise<ListedActors | undefined> {
    const answer = await this.#options.ask({ about: 'actors' });
    return answer === undefined ? undefined : readActors(answer, (label) => this.#digestOf(label));
  }

  /** The people, and on request the objects, that the host finds. Undefined without its answer. */
  async findPeople(text: string, { withObjects = false } = {}): Promise<readonly Caption[] | undefined> {
    const answer = isAskable(text)
      ? await this.#options.ask({ about: 'people', text, withObjects })
      : undefined;
    const countMax = PEOPLE_MAX + (withObjects ? OBJECTS_MAX : 0);
    return answer === undefined ? undefined : [...readCaptions(answer, countMax)];
  }

  /** Waits for the titles and for the names of `ids`, and adds all names that are known so far. */
  async directory(ids: readonly string[]): Promise<Directory> {
    const known = [...this.#names].flatMap(([id, name]) => (name === undefined ? [] : [[id, name] as const]));
    const missing = ids.filter((id) => !this.#names.has(id));
    const actions = await this.#options.ask({ about: 'actions' });
    this.#hasAnswered ||= actions !== undefined;
    const { names, hasFailed } = await this.lookUp(missing);
    if (this.#hasAnswered && !hasFailed) this.#remember(missing.filter(isAskable), names);
    return {
      names: new Map([...known, ...names]),
      titles: readCaptions(actions, TITLES_MAX),
      isComplete: actions !== undefined && !hasFailed,
    };
  }

  /** Drops the names and actors, because people may have been renamed or deleted since. */
  forget(): void {
    this.#names.clear();
    this.#namesakes.clear();
    this.#actors = undefined;
    this.#options.onChange();
  }

  async #askForNames(): Promise<void> {
    this.#isAsking = true;
    await this.#options.sleep(BATCH_MS);
    const ids = [...this.#wanted];
    const answer = await this.#ask({ about: 'names', ids }, IDS_MAX);
    if (answer) this.#remember(ids, answer);
    this.#wanted.clear();
    this.#isAsking = false;
    this.#options.onChange();
  }

  #remember(ids: readonly string[], answer: ReadonlyMap<string, string>): void {
    this.#hasCaptions ||= answer.size > 0;
    for (const id of ids) this.#names.set(id, answer.get(id));
    for (const id of this.#names.keys()) if (this.#names.size > NAMES_MAX) this.#names.delete(id);
    this.#namesakes.clear();
    for (const [id, name] of this.#names) {
      if (name === undefined) continue;
      if (!this.#namesakes.has(name)) this.#namesakes.set(name, []);
      this.#namesakes.get(name)!.push(id);
    }
  }

  async #askForTitles(): Promise<void> {
    this.#titles = await this.#ask({ about: 'actions' }, TITLES_MAX);
    const digestOf = (action: string) => this.#digestOf(`action:${action}`);
    this.#actionsByDigest = new Map([...(this.#titles ?? [])].map(([action]) => [digestOf(action), action]));
    this.#options.onChange();
  }

  #titlesOf(about: Vocabulary): ReadonlyMap<string, string> | undefined {
    if (!this.#vocabularies.get(about) && this.hasHost()) void this.#askForVocabulary(about);
    return this.#vocabularies.get(about);
  }

  async #askForVocabulary(about: Vocabulary): Promise<void> {
    this.#vocabularies.set(about, new Map());
    this.#vocabularies.set(about, await this.#ask({ about }, TITLES_MAX));
    this.#options.onChange();
  }

  async #askForActors(): Promise<void> {
    const awaited = (this.#actors = new Map());
    const actors = await this.lookUpActors();
    if (!actors) await this.#options.sleep(RETRY_MS);
    // An answer from before `forget` may list somebody who has been removed since.
    if (this.#actors === awaited) this.#actors = actors;
    this.#options.onChange();
  }

  #digestOf(label: string): string {
    return encodeHex(labelDigest(portableHash, label, this.#options.tenant));
  }

  /**
   * Asks the host. If the host gives no answer, resolves with undefined when it is time to ask
   * again.
   */
  async #ask(question: Question, countMax: number): Promise<ReadonlyMap<string, string> | undefined> {
    const answer = await this.#options.ask(question);
    if (answer === undefined) {
      await this.#options.sleep(RETRY_MS);
      return undefined;
    }
    const captions = readCaptions(answer, countMax);
    this.#hasAnswered = true;
    this.#hasCaptions ||= captions.size > 0;
    return captions;
  }
}

/** Users choose their own names, so even an honest host passes on hostile ones. */
function readCaptions(answer: unknown, countMax: number): ReadonlyMap<string, string> {
  const captions = new Map<string, string>();
  for (const item of itemsOf(answer).slice(0, countMax)) {
    const [id, text] = itemsOf(item);
    if (!isAskable(id) || typeof text !== 'string') continue;
    const short = text.length > CAPTION_CHARS ? `${text.slice(0, CAPTION_CHARS)}…` : text;
    const line = revealControls(short.toWellFormed().replace(/\s+/g, ' ').trim());
    if (line !== '') captions.set(id, line);
  }
  return captions;
}
