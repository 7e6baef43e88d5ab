import { join } from 'node:path';
import { addSuccessor } from '../../../cmd/successor.ts';
import { administrators, withApi } from '../../../testutils/fixtures/api-client.ts';
import { runCommand } from '../../../testutils/fixtures/run-client.ts';
import { withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { nativeDigest, nativeHash } from '../../crypto/hash-node.ts';
import { readPrivateKey } from '../../crypto/keys.ts';
import { createLogSigner } from '../../crypto/signer.ts';
import { setMarker } from '../../node/safety/marker-files.ts';
import { credentialEvent } from '../../protocol/system-events/credential.ts';
import { effectivePolicy, minimumAgeAt } from '../../protocol/system-events/retention.ts';
import { rulesEvent } from '../../protocol/system-events/label-rules.ts';
import { DEFAULT_TENANT_ID, tenantFromSecret } from '../../protocol/tenant.ts';
import { randomSeed } from '../../state/request.ts';
import { setRetention } from '../retention/service.ts';
import { closeLog } from './service.ts';

it('takes over secret, credentials, policies and rules, and starts only when that is complete', () =>
  withTestCluster((cluster) =>
    withApi({ api: { access: administrators('ada') } }, async ({ app, node: old }) => {
      const [keyPath, path] = [join(cluster.path, 'log_key.pem'), join(cluster.path, 'next')];
      const rules = [{ name: 'user', pointer: '/user', type: 'value' as const }];
      const key = { name: 'shop', tenant: null, salt: randomSeed() };
      await setRetention(old, { tenant: 'acme', hold: true });
      for (const minimumAgeMs of [5_000, 0]) await setRetention(old, { minimumAgeMs });
      await old.writer.addSystemEvent(rulesEvent, { rules, tenant: null, salt: randomSeed() });
      await old.writer.addSystemEvent(credentialEvent, {
        ...key,
        action: 'create',
        keyHash: nativeDigest('k'),
        scopes: ['read'],
      });
      await old.writer.addSystemEvent(credentialEvent, {
        ...key,
        action: 'revoke',
        keyHash: null,
        scopes: [],
      });
      await closeLog(old, createLogSigner('example.org/next', readPrivateKey(keyPath)).verifier);
      const url = await app.listen({ host: '127.0.0.1', port: 0 });
      const words = [
        'successor',
        '--from',
        url,
        '--vkey',
        old.identity.signer.vkey,
        '-y',
        keyPath,
        '-p',
        path,
        '--node-id',
        'next',
      ];

      expect(await runCommand(addSuccessor, words)).toMatchObject({ exitCode: 2 });
      // Fails while the node is opened, as if the command were killed then.
      const unopened = await runCommand(addSuccessor, [...words.slice(0, -1), 'not valid', '-k', 'ada']);
      expect(unopened.exitCode).not.toBe(0);
      await expect(cluster.start('next')).rejects.toThrow('incomplete');
      expect(await runCommand(addSuccessor, [...words, '-k', 'ada'])).toMatchObject({ err: '', exitCode: 0 });
      await setMarker(path, 'succeeding');
      await expect(cluster.start('next')).rejects.toThrow('incomplete');
      expect(await runCommand(addSuccessor, [...words, '-k', 'ada'])).toMatchObject({ err: '', exitCode: 0 });

      const { view, version } = (await cluster.start('next')).node.reader;
      const acme = effectivePolicy(
        view,
        tenantFromSecret(nativeHash, old.reader.view.tenantSecret!, 'acme').id,
      );
      expect([version, acme?.hold, minimumAgeAt(acme, Date.now())]).toEqual([6, true, 0]);
      expect(minimumAgeAt(effectivePolicy(view, DEFAULT_TENANT_ID), Date.now())).toBe(5_000);
      expect(view.credentials.get('shop')).toMatchObject({ keyHash: null });
      expect(view.rules.values()).toMatchObject([{ rules }]);
    }),
  ));
