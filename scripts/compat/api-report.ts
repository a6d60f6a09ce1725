/**
 * Describes the public TypeScript API of a built checkout as plain data. The report is structural: comments, file
 * names, parameter names, private members and declaration order do not affect it.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript';

/**
 * A string is a primitive, a literal, a third-party type or a `$Reference` into {@link ApiReport.types}. An array is a
 * union. An object has the keys `property`, `optionalProperty?`, `()` and `new()` for signatures, `[key]` for an index
 * signature and `Promise<0>` for a type argument. A signature has the keys `arg0`, `arg1?` and `returns`.
 */
export type Shape = string | Shape[] | Members;
export interface Members {
  [key: string]: Shape;
}

export interface ApiReport {
  /** Keyed by `ENTRY value NAME` or `ENTRY type NAME`. */
  readonly exports: Members;
  readonly types: Members;
}

/** A placeholder for an implementation type, whose members are not part of the API. */
export const INTERNAL = 'internal';
/** The key that marks an instance of a class. */
export const CLASS = '(class)';

/** Maps each entry point to its folder in `src` and to the declarations that the package ships. */
export const ENTRIES = {
  'flotilla/client': { folder: 'client', types: 'dist/client.d.cts' },
  'flotilla/offline': { folder: 'offline', types: 'dist/bin/offline.d.ts' },
  'flotilla/testing': { folder: 'testing', types: 'dist/testing.d.cts' },
  flotilla: { folder: 'node', types: 'dist/bin/node.d.ts' },
};
const { TypeFlags, SymbolFlags, SignatureKind } = ts;

export function apiReport(root: string): ApiReport {
  const entries = Object.entries(ENTRIES).map(([entry, { types }]) => ({ entry, path: join(root, types) }));
  if (!entries.every(({ path }) => existsSync(path)))
    throw new Error(`${root} has no type declarations; run "npm run setup"`);
  const program = ts.createProgram(
    entries.map(({ path }) => path),
    {
      strict: true,
      module: ts.ModuleKind.NodeNext,
      lib: ['lib.es2023.d.ts'],
      types: ['node'],
      typeRoots: [join(root, 'node_modules/@types')],
    },
  );
  const checker = program.getTypeChecker();
  const describer = new TypeDescriber(checker);
  const exports: Members = {};
  for (const { entry, path } of entries) {
    const source = program.getSourceFile(path);
    const module = source && checker.getSymbolAtLocation(source);
    if (module === undefined) throw new Error(`${path} is not a module`);
    for (const exported of byName(checker.getExportsOfModule(module))) {
      const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
      if (symbol.flags & SymbolFlags.Type)
        exports[`${entry} type ${exported.name}`] = describer.shapeOf(checker.getDeclaredTypeOfSymbol(symbol));
      if (symbol.flags & SymbolFlags.Value && !exported.declarations?.some(ts.isTypeOnlyExportDeclaration))
        exports[`${entry} value ${exported.name}`] = describer.shapeOf(checker.getTypeOfSymbol(symbol));
    }
  }
  return { exports, types: describer.types };
}

class TypeDescriber {
  readonly types: Members = {};
  private readonly checker: ts.TypeChecker;
  private readonly references = new Map<ts.Type, string>();

  constructor(checker: ts.TypeChecker) {
    this.checker = checker;
  }

  shapeOf(type: ts.Type): Shape {
    const known = this.references.get(type);
    if (known !== undefined) return known;
    if (type.flags & TypeFlags.TemplateLiteral) return 'string';
    if (type.flags & TypeFlags.Instantiable) return 'generic';
    if (type.isUnion()) return this.named(type, () => this.unionOf(type));
    // A branded number, such as ActorId, is a number.
    const primitive = type.isIntersection() ? type.types.find(({ flags }) => !(flags & TypeFlags.Object)) : undefined;
    if (primitive !== undefined) return this.shapeOf(primitive);
    if (!(type.flags & TypeFlags.StructuredType)) return this.checker.typeToString(type);
    if (this.checker.isTupleType(type)) return this.withArguments('Tuple', type);
    return this.declaredElsewhere(type) ?? this.named(type, () => this.membersOf(type));
  }

  /** Describes built-in, third-party and internal types by name, and an instantiated generic by its declaration. */
  private declaredElsewhere(type: ts.Type): Shape | undefined {
    const symbol = type.getSymbol();
    if (symbol === undefined || !(symbol.flags & (SymbolFlags.Class | SymbolFlags.Interface))) return undefined;
    if (isDeclaredIn(symbol, '/typescript/lib/')) return this.withArguments(symbol.name.replace(/^Readonly/, ''), type);
    if (isExternal(symbol)) return symbol.name;
    // A constructor argument that programs can neither create nor obtain.
    if (symbol.name === 'ClientContext') return INTERNAL;
    const { target = type } = type as ts.TypeReference;
    return target === type ? undefined : { ...this.argumentsOf('', type), '(of)': this.shapeOf(target) };
  }

  private withArguments(name: string, type: ts.Type): Shape {
    const found = name === 'Uint8Array' ? {} : this.argumentsOf(name, type);
    return Object.keys(found).length === 0 ? name : found;
  }

  private argumentsOf(name: string, type: ts.Type): Members {
    const reference = type as ts.TypeReference;
    // Only the element type of an iterator matters.
    const count = /Generator|Itera/.test(name) ? 1 : (reference.target?.typeParameters?.length ?? 0);
    const found = count === 0 ? [] : this.checker.getTypeArguments(reference).slice(0, count);
    return Object.fromEntries(found.map((each, position) => [`${name}<${position}>`, this.shapeOf(each)]));
  }

  /** Stores each named type once and returns a reference to it, which also stops recursion. */
  private named(type: ts.Type, describe: () => Shape): Shape {
    const symbol = type.isClassOrInterface() ? type.symbol : type.aliasSymbol;
    if (symbol === undefined || type.aliasTypeArguments !== undefined) return describe();
    if (isExternal(symbol) && !type.isUnion()) return symbol.name;
    // The bundler tells two declarations of one name apart by a suffix.
    const name = symbol.name.replace(/\$\d+$/, '');
    let reference = `$${name}`;
    for (let suffix = 2; reference in this.types; suffix++) reference = `$${name}_${suffix}`;
    this.references.set(type, reference);
    this.types[reference] = {};
    this.types[reference] = describe();
    return reference;
  }

  private unionOf({ types }: ts.UnionType): Shape {
    const shapes = new Map(types.map((each) => this.shapeOf(each)).map((shape) => [JSON.stringify(shape), shape]));
    if (shapes.has('"true"') && shapes.delete('"false"')) shapes.set('"true"', 'boolean');
    return unionOrSingle([...shapes].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, shape]) => shape));
  }

  private membersOf(type: ts.Type): Members {
    const members: Members = type.isClass() ? { [CLASS]: 'true' } : {};
    for (const property of byName(type.getProperties()).filter(isPublic)) {
      const name = property.name.replace(/^__@(\w+)@\d+$/, 'Symbol.$1');
      this.add(members, name, property, (property.flags & SymbolFlags.Optional) !== 0);
    }
    for (const { type: value } of this.checker.getIndexInfosOfType(type)) members['[key]'] = this.shapeOf(value);
    for (const [key, kind] of [
      ['()', SignatureKind.Call],
      ['new()', SignatureKind.Construct],
    ] as const) {
      // A constructor that is marked internal has no declaration.
      const signatures = this.checker.getSignaturesOfType(type, kind).filter(({ declaration }) => declaration);
      if (signatures.length > 0) members[key] = unionOrSingle(signatures.map((each) => this.signatureOf(each)));
    }
    return members;
  }

  private signatureOf(signature: ts.Signature): Members {
    const members: Members = {};
    for (const [position, parameter] of signature.parameters.entries()) {
      const declaration = parameter.valueDeclaration as ts.ParameterDeclaration | undefined;
      this.add(
        members,
        `arg${position}`,
        parameter,
        Boolean(declaration?.questionToken ?? declaration?.dotDotDotToken),
      );
    }
    return { ...members, returns: this.shapeOf(signature.getReturnType()) };
  }

  private add(members: Members, name: string, symbol: ts.Symbol, isOptional: boolean): void {
    const shape = this.shapeOf(this.checker.getTypeOfSymbol(symbol));
    if (isOptional) members[`${name}?`] = unionOrSingle([shape].flat().filter((each) => each !== 'undefined'));
    else members[name] = shape;
  }
}

function unionOrSingle(shapes: Shape[]): Shape {
  return shapes.length > 1 ? shapes : (shapes[0] ?? 'undefined');
}

function byName(symbols: readonly ts.Symbol[]): ts.Symbol[] {
  return symbols.toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

function isPublic(symbol: ts.Symbol): boolean {
  const modifiers = symbol.valueDeclaration ? ts.getCombinedModifierFlags(symbol.valueDeclaration) : 0;
  const isHidden = modifiers & ts.ModifierFlags.NonPublicAccessibilityModifier || /^(prototype$|#)/.test(symbol.name);
  return !isHidden && !isExternal(symbol);
}

function isExternal(symbol: ts.Symbol): boolean {
  return isDeclaredIn(symbol, '/node_modules/');
}

/** A global such as AbortSignal has several declarations, one of them in the client's bundle. */
function isDeclaredIn({ declarations = [] }: ts.Symbol, folder: string): boolean {
  return declarations.some((declaration) => declaration.getSourceFile().fileName.includes(folder));
}
