// Erasure and expiry remove the bytes from every node.
import { withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { expireAndJoin } from './cluster.suite.ts';

it('expires payloads but no erasures, so that new nodes can join', () => withTestCluster(expireAndJoin));
