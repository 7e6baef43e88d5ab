// The table of names from docs/guides/names.md, in memory. Recording an event fills it, and every
// route for names reads only this table, so whoever has left stays readable until forgotten.

/** The rows of each tenant, by identifier. A row has a `kind`, a `name` and maybe an `email`. */
const tenants = new Map();
/** This row replaces a forgotten one, so that no later event saves the name again. */
const FORGOTTEN = {};

const rowsOf = (tenant) => tenants.getOrInsertComputed(tenant, () => new Map());

/** Saves the name and email address of an actor or a target, and returns it without them. */
export function keepName(tenant, { name, email, ...party }, { acts = false } = {}) {
  const old = rowsOf(tenant).get(party.id);
  if ((name || email || old) && old !== FORGOTTEN) {
    // An actor stays one, whichever type a later event gives it.
    const isUser = !party.type || party.type === 'user';
    const kind = acts ? 'actor' : (old?.kind ?? (isUser ? 'actor' : 'object'));
    rowsOf(tenant).set(party.id, { kind, name: name || old?.name, email: email || old?.email });
  }
  return party;
}

/** Saves the names in an event, and returns the event without them. */
export function keepNames(tenant, { actor, onBehalfOf, targets, ...event }) {
  return {
    ...event,
    actor: keepName(tenant, actor, { acts: true }),
    onBehalfOf: onBehalfOf && keepName(tenant, onBehalfOf, { acts: true }),
    targets: targets?.map((target) => keepName(tenant, target)),
  };
}

export const forgetName = (tenant, id) => void rowsOf(tenant).set(id, FORGOTTEN);

export function detailsOf(tenant, id) {
  const { name, email } = rowsOf(tenant).get(id) ?? {};
  return { name, email };
}

export function nameOf(tenant, id) {
  const { name, email } = detailsOf(tenant, id);
  return name ?? email;
}

const rowsOfKind = (tenant, kind) =>
  [...rowsOf(tenant)].flatMap(([id, row]) => (row.kind === kind ? { id, ...row } : []));

/** The people and API keys, also the former ones. */
export const actorsOf = (tenant) => rowsOfKind(tenant, 'actor');

/** Finds objects too. The viewer searches for them, but leaves them out of its Person menu. */
export function findPeople(tenant, typed) {
  const hasTyped = (text) => text?.toLowerCase().includes(typed.toLowerCase());
  // The viewer searches for those whose caption has the typed words, so it must have the address.
  const captionOf = ({ name, email }) =>
    typed.includes('@') && name && email ? `${name} (${email})` : (name ?? email);
  const isExact = ({ name, email }) =>
    [name, email].some((text) => text?.toLowerCase() === typed.toLowerCase());
  // Each kind has its own limit, so that many documents cannot crowd out a person.
  return ['actor', 'object'].flatMap((kind) =>
    rowsOfKind(tenant, kind)
      .filter(({ name, email }) => hasTyped(name) || hasTyped(email))
      .sort((a, b) => isExact(b) - isExact(a))
      .slice(0, 20)
      .map((row) => ({ id: row.id, kind, name: captionOf(row) })),
  );
}
