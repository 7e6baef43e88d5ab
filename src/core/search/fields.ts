// Lists the fields of a payload, under the names by which a query finds them.
import { scalarsOf, type Field, type JsonDocument } from './document.ts';
import { linesOf } from './line/line.ts';
import { fieldsOfLine } from './line/lookup.ts';

/** The JSON scalars by their paths, then the fields of the log lines that no JSON member hides. */
export function* fieldsOfPayload(source: string, nodes: JsonDocument): Generator<Field, void> {
  const lines = linesOf(source, nodes);
  const members = new Set<string>();
  for (const field of scalarsOf(nodes)) {
    yield field;
    if (lines.length === 0) continue;
    // A path also selects the values below it, so every prefix of a member's path hides a line's
    // field.
    for (let [path] = field; !members.has(path); path = path.slice(0, Math.max(0, path.lastIndexOf('.'))))
      members.add(path);
  }
  for (const line of lines) for (const field of fieldsOfLine(line)) if (!members.has(field[0])) yield field;
}
