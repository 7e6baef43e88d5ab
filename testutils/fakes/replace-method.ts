// Inserts a deliberate bug into real code, for mutation tests.

type Method = (...args: never[]) => unknown;

/**
 * Replaces a method. The new one gets the old one as its first argument. Returns a function that
 * undoes it.
 */
export function replaceMethod<Name extends string, Target extends Record<Name, Method>>(
  target: Target,
  name: Name,
  method: (this: Target, before: Target[Name], ...args: Parameters<Target[Name]>) => ReturnType<Target[Name]>,
): () => void {
  const before = target[name];
  target[name] = function (this: Target, ...args: Parameters<Target[Name]>) {
    return method.call(this, before.bind(this) as Target[Name], ...args);
  } as Target[Name];
  return () => void (target[name] = before);
}
