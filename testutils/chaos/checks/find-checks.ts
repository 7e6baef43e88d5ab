// Finds the checks in a source file, and puts a switch into each.
//
// A check is a condition that decides whether the code refuses something. It has one of four forms:
//
//   if (isBad) REFUSAL;
//   if (isGood) return value;  REFUSAL;
//   return isGood ? value : REFUSAL;
//   conditions.set(kind, subject, isBad ? alert : undefined);
//
// A refusal throws a new error, returns false or a reason, or returns or reports a finding.
// Assertions are not checks: they state what no input can cause.
import { parse } from '@babel/parser';
import { type Expression, type Node, type Statement } from '@babel/types';

export interface Check {
  /** `file:line:column`. */
  readonly id: string;
  readonly file: string;
  /** The source of the condition, on one line. */
  readonly condition: string;
  /** The value of the condition that leads to the refusal. */
  readonly refusesIf: boolean;
  /** The offsets of the condition in the source. */
  readonly start: number;
  readonly end: number;
}

const words = (text: string): ReadonlySet<string> => new Set(text.split(/\s+/));

/** The functions and classes that make or report a finding. Add new ones here. */
const FINDING_MAKERS = words(`QedError alert continuedBatch ended errorCheck fail falseCheckpoint
  falseDerivedLabels falseTime forbidden forked incomplete inconclusive onConflict raise raiseAbout refusal
  onContradiction rejected reportInconsistency reportTampering splitView unknown violation violationCheck`);
/** The constants and variables that hold one. */
const FINDING_NAMES = words(`INVALID INVALID_TOKEN SECRET_MISSING SUSPENDED conflict damage failure fork
  invalid problem rejection`);
/** The statuses and kinds that mark one. */
const FINDING_TAGS = words('failed incomplete inconsistent invalid refused revoked violation withheld');

/** In these files, `undefined` means that a proof or token is invalid. */
const REFUSES_WITH_UNDEFINED = /^src\/core\/trees\/|\/viewer-tokens\/token\.ts$/;

/** What the enclosing function returns when it refuses, besides false or a finding. */
interface Convention {
  readonly returnsReason: boolean;
  readonly returnsUndefined: boolean;
}

function nameOf(node: Node): string {
  if (node.type === 'MemberExpression') return nameOf(node.property);
  return node.type === 'Identifier' ? node.name : '';
}

function isFinding(node: Node | null): boolean {
  if (!node) return false;
  if (node.type === 'StringLiteral') return FINDING_TAGS.has(node.value);
  if (node.type === 'AwaitExpression' || node.type === 'YieldExpression' || node.type === 'SpreadElement')
    return isFinding(node.argument ?? null);
  if (node.type === 'AssignmentExpression') return isFinding(node.right);
  if (node.type === 'ArrayExpression') return node.elements.some(isFinding);
  if (node.type === 'ObjectExpression') return node.properties.some(isFinding);
  if (node.type === 'ObjectProperty')
    return ['rule', 'invalid'].includes(nameOf(node.key)) || isFinding(node.value);
  if (node.type !== 'CallExpression' && node.type !== 'NewExpression') return FINDING_NAMES.has(nameOf(node));
  const callee = nameOf(node.callee);
  return FINDING_MAKERS.has(callee) || (['push', 'set'].includes(callee) && node.arguments.some(isFinding));
}

function isSentence(node: Node): boolean {
  if (node.type === 'LogicalExpression') return isSentence(node.right);
  if (node.type === 'TemplateLiteral') return node.quasis.some(({ value }) => value.raw.includes(' '));
  return node.type === 'StringLiteral' && node.value.includes(' ');
}

function isRefusal(node: Node | null | undefined, convention: Convention): boolean {
  if (!node) return false;
  if (node.type === 'BlockStatement')
    return node.body.at(-1)?.type === 'ThrowStatement'
      ? isRefusal(node.body.at(-1), convention)
      : node.body.some((statement) => isRefusal(statement, convention));
  // `throw error` passes on what another check has found.
  if (node.type === 'ThrowStatement')
    return node.argument.type !== 'Identifier' || node.argument.name !== 'error';
  if (node.type === 'ExpressionStatement') return isFinding(node.expression);
  if (node.type === 'ReturnStatement') return isRefusal(node.argument, convention);
  if (node.type === 'BooleanLiteral') return !node.value;
  if (nameOf(node) === 'undefined') return convention.returnsUndefined;
  return isFinding(node) || (convention.returnsReason && isSentence(node));
}

function leavesBlock(statement: Statement | undefined): boolean {
  if (statement?.type === 'BlockStatement') return leavesBlock(statement.body.at(-1));
  return statement?.type === 'ReturnStatement' || statement?.type === 'ContinueStatement';
}

/** What runs after `node`, a child of `parent`, up to the next branch or exit. */
function statementsAfter(node: Statement, parent: Node): Statement[] {
  if (parent.type !== 'BlockStatement') return [];
  const rest = parent.body.slice(parent.body.indexOf(node) + 1);
  const last = rest.findIndex(({ type }) => type !== 'VariableDeclaration' && type !== 'ExpressionStatement');
  return last < 0 ? rest : rest.slice(0, last + 1);
}

/** Matches `conditions.set(…)`, with which an agent raises an alert, or clears it. */
function isAlertCondition(node: Node): boolean {
  if (node.type !== 'CallExpression' || node.callee.type !== 'MemberExpression') return false;
  return nameOf(node.callee.object) === 'conditions' && nameOf(node.callee) === 'set';
}

interface Decision {
  readonly test: Expression;
  readonly refusesIf: boolean;
}

function decisionAt(node: Node, parent: Node, convention: Convention): Decision | undefined {
  if (node.type === 'IfStatement') {
    const { test, consequent, alternate } = node;
    if (isRefusal(consequent, convention)) return { test, refusesIf: true };
    const otherwise = alternate ? [alternate] : leavesBlock(consequent) ? statementsAfter(node, parent) : [];
    return otherwise.some((statement) => isRefusal(statement, convention))
      ? { test, refusesIf: false }
      : undefined;
  }
  if (node.type !== 'ConditionalExpression') return undefined;
  if (isAlertCondition(parent)) {
    const absent = [node.consequent, node.alternate].map(nameOf).indexOf('undefined');
    return absent < 0 ? undefined : { test: node.test, refusesIf: absent === 1 };
  }
  const isReturned = parent.type === 'ReturnStatement' || parent.type === 'ArrowFunctionExpression';
  if (!isReturned) return undefined;
  const refusesIf = isRefusal(node.consequent, convention);
  // A choice between two refusals only selects the message.
  return refusesIf === isRefusal(node.alternate, convention) ? undefined : { test: node.test, refusesIf };
}

/** Whether a function can return a reason: its type is `string | …`, or is inferred. */
function canReturnReason(returnType: Node | null | undefined, source: string): boolean {
  return !returnType || /string \||\| string/.test(source.slice(returnType.start!, returnType.end!));
}

const isNode = (value: unknown): value is Node =>
  typeof value === 'object' && value !== null && 'type' in value;

/** `file` is relative to the repository. */
export function findChecks(file: string, source: string): Check[] {
  const checks: Check[] = [];
  function visit(node: Node, parent: Node, outer: Convention): void {
    const isFunction = 'params' in node && 'body' in node;
    const convention = isFunction
      ? { ...outer, returnsReason: canReturnReason(node.returnType, source) }
      : outer;
    const decision = decisionAt(node, parent, convention);
    if (decision) {
      const { test, refusesIf } = decision;
      const start = test.start!;
      const end = test.end!;
      const { line, column } = test.loc!.start;
      const condition = source.slice(start, end).replace(/\s+/g, ' ');
      checks.push({ id: `${file}:${line}:${column + 1}`, file, condition, refusesIf, start, end });
    }
    for (const child of Object.values(node).flat().filter(isNode)) visit(child, node, convention);
  }
  const { program } = parse(source, { sourceType: 'module', plugins: ['typescript'] });
  visit(program, program, { returnsReason: false, returnsUndefined: REFUSES_WITH_UNDEFINED.test(file) });
  return checks;
}

/**
 * Makes each check ask `isCheckOn(id)` when it is about to refuse, and accept if the answer is no.
 * The condition is still evaluated, for its side effects. Line numbers stay the same.
 */
export function addSwitches(source: string, checks: readonly Check[]): string {
  const insertions = checks.flatMap(({ id, refusesIf, start, end }) => [
    { at: start, text: '((' },
    { at: end, text: `) ${refusesIf ? '&& ' : '|| !'}globalThis.isCheckOn(${JSON.stringify(id)}))` },
  ]);
  return insertions
    .toSorted((a, b) => b.at - a.at)
    .reduce((result, { at, text }) => result.slice(0, at) + text + result.slice(at), source);
}
