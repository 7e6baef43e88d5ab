import { memoryOutbox } from '../../../testutils/fakes/memory-outbox.ts';
import { describeDelivery } from './delivery.suite.ts';

describeDelivery(memoryOutbox);
