// The messages between an embedded viewer and its host, the page that contains its frame.
// Applications keep their own copy of the host's side, so a message may be added but not changed.

/** What the viewer asks its host, for display only. */
export type Question =
  | { readonly about: 'names'; readonly ids: readonly string[] }
  | { readonly about: 'people'; readonly text: string }
  | { readonly about: 'actions' };

/** An identifier with its name, or an action with its title. */
export type Caption = readonly [id: string, text: string];

export type ViewerMessage =
  | { readonly type: 'qed:token-request' }
  | { readonly type: 'qed:question'; readonly serial: number; readonly question: Question };

/** An answer repeats the `serial` of its question, and has no `captions` if the lookup failed. */
export type HostMessage =
  | { readonly type: 'qed:token'; readonly token: string }
  | { readonly type: 'qed:answer'; readonly serial: number; readonly captions?: readonly Caption[] };

/** Maximum number of identifiers in one question. */
export const IDS_MAX = 100;
/** Maximum length of an identifier or typed text in a question. */
export const QUESTION_CHARS_MAX = 256;
