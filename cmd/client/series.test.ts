import { type Transport } from '../../src/client/transport.ts';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { openTestSeries } from '../../testutils/fixtures/series.ts';
import { addClient } from '../client.ts';

it('gives no verdict on a label if the search finds a log that was not listed', async () => {
  const series = await openTestSeries();
  try {
    const old = series.logs[0]!;
    await old.add('one');
    let probes = 0;
    // Each discovery probes the endpoints. The successor appears before the second one.
    const transport: Transport = async (method, url, ...rest) => {
      const isNext = url.includes('//next');
      if (isNext && ++probes === 1) throw new Error('connection refused');
      if (isNext && probes === 2) await series.rollOver();
      return injectTransport((isNext ? series.logs.at(-1)! : old).app)(method, url, ...rest);
    };
    const words = `client series --label a -e http://old,http://next --vkey ${old.vkey} --no-discover`;
    const { exitCode, err } = await runCommand(addClient, words.split(' '), { network: { transport } });
    expect([exitCode, err]).toEqual([2, expect.stringContaining('during the query')]);
  } finally {
    await series.close();
  }
});
