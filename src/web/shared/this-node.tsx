// The node that has served the page, and what the browser keeps about its log.
import { type Evidence } from '../../core/verify/evidence/evidence.ts';
import { createReadClient } from '../../client/client.ts';
import { type BrowserStorage } from './trust.ts';

/** A reverse proxy may serve the page under a path prefix. */
export const BASE = new URL('.', location.href).href;
/** The Content Security Policy allows requests to this node only. */
export const THIS_NODE = { endpoints: [BASE], discover: false };

/** In a cross-site iframe, even naming `localStorage` can throw. The callers handle that. */
export const storage: BrowserStorage = {
  getItem: (name) => localStorage.getItem(name),
  setItem: (name, value) => localStorage.setItem(name, value),
  removeItem: (name) => localStorage.removeItem(name),
};

/** Signed statements that the user should keep, by file name. */
export interface Findings {
  readonly evidence?: Evidence;
  readonly 'lost-head'?: unknown;
}

export type UpdateFindings = (change: (before: Findings) => Findings) => void;

/** Fetches the node's description. The request needs no API key, and index.html preloads it. */
export const fetchInfo = () => createReadClient({ ...THIS_NODE, trust: 'none' }).info();
