// Entry point for running a log or a gateway inside a program. Clients and verifiers are in the
// browser-safe `qed/client`.
export { QedError, type ErrorCode, type ErrorKind } from './core/base/errors.ts';
export { openLog, type Log, type LogOptions } from './server/embed/open-log.ts';
export {
  createGateway,
  type Gateway,
  type GatewayEvent,
  type GatewayOptions,
  type GatewayReceipt,
  type GatewayStatus,
} from './delivery/gateway/gateway.ts';
