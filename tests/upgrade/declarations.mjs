// Prints the public items of the `weir-client` that is installed in the current directory, as pairs of a path and a fact.
import { readFileSync } from "node:fs"
import { createRequire } from "node:module"
import { resolve } from "node:path"

// The compiler is that of the project in which the package is installed.
const ts = createRequire(resolve("package.json"))("typescript")
const root = resolve("node_modules/weir-client")
const manifest = JSON.parse(readFileSync(resolve(root, "package.json")))
// A file for a script tag is no module.
const modules = Object.entries(manifest.exports).filter(([path]) => !path.endsWith(".js"))
const entries = modules.map(([path, file]) => ({
  name: manifest.name + path.slice(1),
  file: resolve(root, file.replace(/\.js$/, ".d.ts")),
}))
const files = entries.map(({ file }) => file)
const program = ts.createProgram(files, { strict: true, module: ts.ModuleKind.NodeNext, types: [] })
const checker = program.getTypeChecker()
const exported = entries.flatMap(exportsOf)

function exportsOf({ name, file }) {
  const module = checker.getSymbolAtLocation(program.getSourceFile(file))
  return checker.getExportsOfModule(module).map((symbol) => ({
    path: `${name}:${symbol.name}`,
    symbol: symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol,
    isTypeOnly: symbol.declarations.some(ts.isTypeOnlyExportDeclaration),
  }))
}

function isOwn(symbol) {
  return symbol?.declarations?.some((declaration) => declaration.getSourceFile().fileName.startsWith(root))
}

function isExported(type) {
  return exported.some(({ symbol }) => symbol === (type.aliasSymbol ?? type.symbol))
}

function isOptional(property) {
  return Boolean(property.flags & ts.SymbolFlags.Optional)
}

function isPublic({ name, valueDeclaration }) {
  const modifiers = valueDeclaration ? ts.getCombinedModifierFlags(valueDeclaration) : 0
  return !name.startsWith("#") && !(modifiers & ts.ModifierFlags.NonPublicAccessibilityModifier)
}

function propertiesOf(type) {
  return type.getProperties().filter(isOwn).filter(isPublic)
}

function text(type) {
  return checker.typeToString(type, undefined, ts.TypeFormatFlags.NoTruncation).replaceAll(" | ", " or ")
}

/** A type where it is used. One that users cannot name is described by its members, so that it can grow. */
function* usage(path, type) {
  const present = type.getNonNullableType()
  const element = checker.isArrayType(present) ? checker.getTypeArguments(present)[0] : present
  if (element.flags & ts.TypeFlags.Object && isOwn(element.symbol) && !isExported(element)) {
    const kind = element.getCallSignatures().length > 0 ? "function" : "object"
    yield [path, text(type).replace(text(element), kind)]
    yield* members(path, element)
  } else {
    yield [path, text(type)]
  }
}

function* members(path, type) {
  for (const each of type.getCallSignatures()) yield* signature(path, each)
  for (const each of type.getConstructSignatures()) yield* signature(`${path}.new`, each)
  for (const property of propertiesOf(type)) {
    if (isOptional(property)) yield [`${path}.${property.name}`, "optional"]
    yield* usage(`${path}.${property.name}`, checker.getTypeOfSymbol(property))
  }
}

function* signature(path, { parameters, typeParameters, declaration }) {
  if (!declaration) return
  yield* generics(path, typeParameters)
  for (const [index, parameter] of parameters.entries()) {
    const type = checker.getTypeOfSymbol(parameter)
    if (!checker.isOptionalParameter(parameter.valueDeclaration)) yield [path, `requires argument ${index}`]
    yield* usage(`${path}(${index})`, type)
    yield* requirements(`${path}(${index})`, type)
  }
  yield* usage(`${path}()`, checker.getSignatureFromDeclaration(declaration).getReturnType())
}

function* generics(path, typeParameters = []) {
  for (const [index, parameter] of typeParameters.entries()) {
    const bound = parameter.getConstraint()
    yield [`${path}<${index}>`, `extends ${bound ? text(bound) : "unknown"}`]
    if (!parameter.getDefault()) yield [path, `requires type argument ${index}`]
  }
}

/** The properties that a caller must set in an argument. Those of an optional property count only once it is released. */
function* requirements(path, type) {
  const present = type.getNonNullableType()
  if (present.symbol?.flags & ts.SymbolFlags.Class) return
  for (const property of propertiesOf(present)) {
    yield [path, isOptional(property) ? `takes ${property.name}` : `requires ${property.name}`]
    yield* requirements(`${path}.${property.name}`, checker.getTypeOfSymbol(property))
  }
}

function* item({ path, symbol, isTypeOnly }) {
  if (symbol.flags & ts.SymbolFlags.Value && !isTypeOnly) {
    const type = checker.getTypeOfSymbol(symbol)
    yield [path, "value"]
    yield* symbol.flags & ts.SymbolFlags.Variable ? usage(path, type) : members(path, type)
  }
  if (!(symbol.flags & ts.SymbolFlags.Type)) return
  const type = checker.getDeclaredTypeOfSymbol(symbol)
  yield [path, "type"]
  yield* generics(path, type.typeParameters ?? type.aliasTypeArguments)
  yield* members(path, type)
  for (const base of type.getBaseTypes() ?? []) yield [path, `extends ${text(base)}`]
  for (const part of type.types ?? []) yield* usage(path, part)
}

console.log(JSON.stringify(exported.flatMap((each) => [...item(each)])))
