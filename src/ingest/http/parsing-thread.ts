// The thread that validates and hashes the events of large bulk requests.
import { serve } from '../../base/workers.ts';
import { encodeEvents } from '../../state/request-codec.ts';
import { readBulkBody, type BulkBody } from './append-bodies.ts';

serve((body: BulkBody) => encodeEvents(readBulkBody(body)));
