// The log of the relay simulation: three real nodes, whose clock the simulation can advance.
//
// A copy of one data directory stands in for the archive, so that the simulation decides which
// events are archived, and which a recovery loses.
import { createClient, type Client } from '../../src/client/client.ts';
import { httpTransport } from '../../src/client/transport/transport-node.ts';
import { type Transport } from '../../src/client/transport/transport.ts';
import { type Server } from '../../src/server/api/server.ts';
import { administrators } from '../fixtures/api-client.ts';
import { newKey, recoverIn } from '../fixtures/recovery.ts';
import { isReady, joining, OPERATOR_KEY, type TestCluster } from '../fixtures/servers.ts';
import { NATIVE } from '../fixtures/signed-log.ts';
import { beforeEachAppend, untilUpgraded } from '../fixtures/test-node.ts';
import { until } from '../fixtures/wait-until.ts';

export const NODES = 3;
export const API_KEYS = ['first', 'second', 'third'];
export const ENDPOINT = 'http://127.0.0.1';
/** The node whose directory is copied and recovered. */
const FOUNDER = 'founder';
/** The events per second of one tenant on one node. */
const TENANT_RATE = 3;

export class SimulatedLog {
  readonly #cluster: TestCluster;
  /** The founder comes first. */
  #servers: Server[] = [];
  /** A recovery creates a new cluster, with its own signing key. */
  #generation = 1;
  #skippedMs = 0;
  /** The text of the trust file. */
  trust = '';
  archivedSize = 0;
  /** Called before each append, even between those of one request. */
  onAppend = (): undefined => undefined;

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
  }

  readonly now = (): number => Date.now() + this.#skippedMs;

  /** Advances the clock until each tenant may append at least one more event. */
  refill(): void {
    this.#skippedMs += 1_000;
  }

  /** Sends each request to the node that has this number by then. */
  transportTo(node: number): Transport {
    return (method, url, ...rest) =>
      httpTransport(
        method,
        url.replace(ENDPOINT, `http://${this.#servers[node]!.addresses.httpAddr}`),
        ...rest,
      );
  }

  client(): Client {
    const { trust, now } = this;
    const connection = {
      endpoints: [ENDPOINT],
      transport: this.transportTo(0),
      discover: false,
      timeoutMs: 60_000,
    };
    return createClient({
      ...connection,
      trust,
      now,
      apiKey: OPERATOR_KEY,
      primitives: NATIVE,
      allowIncomplete: true,
    });
  }

  async start(): Promise<void> {
    const founder = await this.#startNode(FOUNDER);
    this.trust ||= founder.node.identity.signer.vkey;
    await untilUpgraded(founder.node);
    this.#servers = [founder];
    for (let node = 1; node < NODES; node++)
      this.#servers.push(await this.#startNode(`node${node}-${this.#generation}`, joining(founder)));
    await until(
      'all nodes vote',
      () => founder.node.cluster.members().filter(({ isVoter }) => isVoter).length === NODES,
    );
  }

  async changeLeader(): Promise<void> {
    const { cluster, identity } = this.#servers.find(({ node }) => !node.cluster.status().isLeader)!.node;
    // A transfer can time out on a busy machine.
    await until('another node leads', () =>
      cluster.admin.transferLeadership(identity.nodeId).then(
        () => true,
        () => false,
      ),
    );
  }

  /** Advances the clock until the log has provably forgotten its idempotency keys. */
  async passIdempotencyWindow(): Promise<void> {
    const client = this.client();
    const idempotencyKey = `probe ${this.#skippedMs}`;
    const probe = async () => (await client.add('probe', { idempotencyKey })).version;
    for (const first = await probe(); (await probe()) === first; this.#skippedMs += 60_000)
      await client.add('tick');
  }

  async archive(): Promise<void> {
    const { version } = await this.client().add('archived');
    await this.#cluster.stop(this.#servers[0]!);
    await this.#cluster.copy(FOUNDER);
    this.#servers[0] = await this.#startNode(FOUNDER);
    this.archivedSize = version + 1;
  }

  /** Loses everything since `archive`. */
  async recover(): Promise<void> {
    await this.#cluster.stop(...this.#servers);
    await this.#cluster.restore(FOUNDER);
    const options = { trust: this.trust, now: this.now, acceptsDataLoss: true };
    this.trust = (await recoverIn(this.#cluster, FOUNDER, options, ++this.#generation)).trust;
    await this.start();
  }

  async #startNode(name: string, join: ReturnType<typeof joining> = {}): Promise<Server> {
    const server = await this.#cluster.start(name, {
      ...newKey(this.#cluster, this.#generation),
      ...join,
      access: administrators(OPERATOR_KEY, ...API_KEYS),
      now: this.now,
      monotonic: this.now,
      tenantRateMax: TENANT_RATE,
    });
    beforeEachAppend(server.node, () => this.onAppend());
    await until(`${name} is ready`, () => isReady(server));
    return server;
  }
}
