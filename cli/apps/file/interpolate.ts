// Expands variables in a deploy file that has `interpolate: true`. References to `run.env` are replaced here, so that
// the result can be validated. References to secrets or inherited variables such as PATH are left for the host to
// expand.
import { LIMITS, nearest, settings } from '../../../protocol/index.ts'
import type { Finding } from '../../input/yaml-file.ts'

const { isRecord, isReference } = settings

type Path = readonly PropertyKey[]
type Part = settings.TemplatePart

const MAX_NESTING = 32
/** Each suggestion compares a name with every variable, and only the first errors are shown. */
const MAX_SUGGESTIONS = 20

/** Matches the key paths that are interpolated. String commands are excluded, since their shell expands variables. */
const INTERPOLATED = /^run\.(env|ports|volumes)\.|\.checks\.\d+\.(http|tcp|tls\.\w+)$|^run\.services\.[^.]+\.port$/
/** Matches the interpolated paths outside `run.env` that may also hold `${secret:NAME}`. */
const TAKES_SECRETS =
  /(^preDeploy|\.command|^run\.entrypoint|\.checks\.\d+\.exec)\.\d+$|^run\.labels\.|^run\.files\.\d+\.content$/
/** Matches a check's command line, in which only `${secret:NAME}` is replaced. */
const CHECK_LINE = /\.checks\.\d+\.exec$/
const isInterpolated = (key: string): boolean => INTERPOLATED.test(key) || TAKES_SECRETS.test(key)
const SERVICE_PORT = /^run\.services\.[^.]+\.port$/
/** Matches the command lines, and the sections that hold settings with variables in case one is given as a string. */
const MAY_HOLD_VARIABLES =
  /(^|\.)(preDeploy|command|exec|run|env|ports|volumes)$|(^|\.)(hooks|jobs|checks|services)(\.[^.]+)?$/
const SHELL = /(^|\/)(a|ba|da|k|z)?sh$/

export interface Interpolated {
  readonly value: unknown
  /** The keys of `run.env` whose values still contain references that the host must expand. */
  readonly templates: readonly string[]
  /** The secrets that `${secret:NAME}` names in `run.env`, and in other settings. */
  readonly secretsInEnv: ReadonlySet<string>
  readonly secretsElsewhere: ReadonlySet<string>
  readonly problems: readonly Finding[]
  /** Warnings about variable references that were not expanded, because the file does not enable interpolation. */
  readonly literals: readonly Finding[]
}

/** An invalid variable reference in a single value. */
class BadReference extends Error {}

/** Expands the variables in an unvalidated deploy file. `locate` maps a key to its YAML path for error messages. */
export function interpolate(file: unknown, locate: (path: Path) => Path): Interpolated {
  const found = {
    templates: [] as string[],
    problems: [] as Finding[],
    literals: [] as Finding[],
    secretsInEnv: new Set<string>(),
    secretsElsewhere: new Set<string>(),
  }
  if (!isRecord(file) || file.interpolate === false) return { value: file, ...found }
  const scope = new Scope(file.run)
  const finding = (path: Path, text: string): Finding => ({
    path: locate(path),
    text: `${locate(path).join('.')}: ${text}`,
  })

  const escaped: { readonly name: string; readonly path: Path }[] = []

  function replaceOutsideEnv(text: string, path: Path): string | number {
    if (CHECK_LINE.test(path.join('.'))) {
      for (const name of settings.secretsReferencedIn(text)) found.secretsElsewhere.add(name)
      return text
    }
    const parts = scope.resolve(text)
    for (const name of secretsAmong(parts)) found.secretsElsewhere.add(name)
    const literal = parts.map(part => (isReference(part) ? ' ' : part)).join('')
    for (const name of settings.secretsReferencedIn(literal)) escaped.push({ name, path })
    return withoutTemplate(parts, path, scope)
  }

  function replace(text: string, path: Path): string | number {
    if (path[1] !== 'env') return replaceOutsideEnv(text, path)
    const name = String(path[2])
    const parts = scope.variable(name)
    if (isPlain(parts)) return plainText(parts)
    found.templates.push(name)
    for (const secret of secretsAmong(parts)) found.secretsInEnv.add(secret)
    return settings.formatTemplate(parts)
  }

  const value = mapTexts(file, [], (text, path, isScript) => {
    if (file.interpolate !== true) {
      const isForShell = isScript || CHECK_LINE.test(path.join('.')) || path.at(-1) === 'content'
      const reference =
        text.match(settings.SECRET_REFERENCE)?.[0] ?? (isForShell ? undefined : literalReference(text, scope))
      if (reference !== undefined) found.literals.push(finding(path, literalWarning(reference)))
      return text
    }
    try {
      return replace(text, path)
    } catch (error) {
      if (!(error instanceof BadReference)) throw error
      found.problems.push(finding(path, error.message))
      return text
    }
  })
  for (const { name, path } of escaped.filter(each => found.secretsElsewhere.has(each.name)))
    found.problems.push(finding(path, `outside run.env, \${secret:${name}} cannot be both escaped and used`))
  return { value, ...found }
}

const secretsAmong = (parts: readonly Part[]): string[] =>
  parts.flatMap(part => (isReference(part) && part.isSecret ? part.name : []))

/** Applies `change` to each value that allows variables. `isScript` is true for the SCRIPT in `[sh, -c, SCRIPT]`. */
function mapTexts(
  value: unknown,
  path: Path,
  change: (text: string, path: Path, isScript: boolean) => unknown,
  isScript = false,
): unknown {
  const key = path.join('.')
  if (typeof value === 'string')
    return isInterpolated(key) || CHECK_LINE.test(key) ? change(value, path, isScript) : value
  if (Array.isArray(value)) {
    const script = value.findIndex((item, at) => /^-\w*c$/.test(item) && SHELL.test(value[at - 1])) + 1
    return value.map((item, at) => mapTexts(item, [...path, at], change, script > 0 && at === script))
  }
  if (!isRecord(value)) return value
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, mapTexts(item, [...path, key], change)]))
}

/** Explains why a variable is still in `value`, which the schema rejected at `path`. */
export function variableHint(path: Path, value: unknown): string | undefined {
  if (typeof value !== 'string' || !/\$\{?[A-Za-z_]/.test(value)) return undefined
  const key = path.join('.')
  if (SERVICE_PORT.test(key))
    return /\$\{?FLEET_/.test(value)
      ? 'other FLEET_ variables differ between hosts'
      : 'a variable of run.env is replaced only with "interpolate: true"'
  if (isInterpolated(key) || MAY_HOLD_VARIABLES.test(key)) return undefined
  return 'this setting takes no variables, so write the value itself'
}

const isOfHost = (name: string): boolean => name.startsWith('FLEET_')

/** The variables that a `run` section defines. */
class Scope {
  private readonly env: ReadonlyMap<string, unknown>
  private readonly secrets: readonly unknown[]
  private readonly resolved = new Map<string, Part[]>()
  /** The total size of all expansions. It is capped, because nested references can grow exponentially. */
  private size = 0
  private suggestions = 0

  constructor(run: unknown) {
    const { env, secrets } = isRecord(run) ? run : {}
    this.env = new Map(isRecord(env) ? Object.entries(env) : [])
    this.secrets = Array.isArray(secrets) ? secrets : []
  }

  defines(name: string): boolean {
    return this.env.has(name) || this.isSecret(name)
  }

  isSecret(name: string): boolean {
    return this.secrets.includes(name)
  }

  nearest(name: string): string | undefined {
    return ++this.suggestions > MAX_SUGGESTIONS ? undefined : nearest(name, [...this.env.keys()])
  }

  /** Resolves a variable of `run.env`. `within` is the chain of variables being resolved, used to detect cycles. */
  variable(name: string, within: readonly string[] = []): Part[] {
    if (within.includes(name))
      throw new BadReference(`variables refer to each other in a cycle: ${[...within, name].join(', ')}`)
    if (within.length > MAX_NESTING)
      throw new BadReference(`variable references are nested more than ${MAX_NESTING} levels deep`)
    const parts = this.resolved.get(name) ?? this.resolve(String(this.env.get(name)), [...within, name])
    this.resolved.set(name, parts)
    return parts
  }

  /**
   * Expands the references to `run.env` variables. A variable that refers to itself, as in `PATH: $PATH:/x`, means the
   * value inherited from the environment.
   */
  resolve(text: string, within: readonly string[] = []): Part[] {
    const parts = settings.parseTemplate(text)
    if (parts === undefined)
      throw new BadReference(
        'expected ${NAME}, ${NAME:-default} or ${secret:NAME} after "${"; for a dollar sign, write $$',
      )
    return parts.flatMap(part => this.counted(isReference(part) ? this.lookUp(part, within) : [part]))
  }

  private lookUp(reference: settings.Reference, within: readonly string[]): Part[] {
    const { name, fallback } = reference
    if (reference.isSecret || isOfHost(name) || this.isSecret(name) || name === within.at(-1)) return [reference]
    // Inside `run.env`, keep a reference to an unknown variable, since the app may inherit that variable from the host.
    // In other settings, use the reference's default, if any.
    if (!this.env.has(name)) return [within.length === 0 ? (fallback ?? reference) : reference]
    const parts = this.variable(name, within)
    return parts.length === 0 && fallback !== undefined ? [fallback] : parts
  }

  private counted(parts: Part[]): Part[] {
    if (this.size <= 2 * LIMITS.manifest) this.size += settings.formatTemplate(parts).length + parts.length
    if (this.size <= 2 * LIMITS.manifest) return parts
    throw new BadReference(`after variables are expanded, the settings are larger than ${LIMITS.manifest / 1024} KiB`)
  }
}

const plainText = (parts: readonly Part[]): string =>
  parts.map(part => (isReference(part) ? settings.formatReference(part) : part)).join('')

/** Whether the parts can be sent as plain text, in which hosts expand `${FLEET_…}` and nothing else. */
function isPlain(parts: readonly Part[]): boolean {
  const references = parts.filter(isReference)
  return (
    references.every(({ name, fallback, isSecret }) => !isSecret && isOfHost(name) && fallback === undefined) &&
    settings.variablesIn(plainText(parts)).length === references.length
  )
}

/**
 * Renders a setting outside `run.env`. These settings can show in process lists, so a secret must be asked for with
 * `${secret:NAME}`, and is never taken from a variable of that name.
 */
function withoutTemplate(all: readonly Part[], path: Path, scope: Scope): string | number {
  const text = plainText(all)
  const [secret] = secretsAmong(all)
  if (secret !== undefined && !TAKES_SECRETS.test(path.join('.')))
    throw new BadReference(`this setting cannot hold secret ${secret}, because it shows in messages`)
  const parts = all.map(part => (isReference(part) && part.isSecret ? ' ' : part))
  if (isPlain(parts)) return path.at(-1) === 'port' && /^\d+$/.test(text) ? Number(text) : text
  const name = parts.filter(isReference).find(part => !isOfHost(part.name))?.name
  if (name === undefined)
    throw new BadReference('outside run.env, a ${FLEET_…} variable cannot have a default or be escaped')
  if (scope.isSecret(name))
    throw new BadReference(
      `secret ${name} can only be used in run.env, because other settings show in process lists and messages${TAKES_SECRETS.test(path.join('.')) ? `; to accept that, write \${secret:${name}}` : ''}`,
    )
  if (scope.defines(name) || settings.INHERITED_VARIABLES.includes(name))
    throw new BadReference(`the host's value of ${name} can only be used in run.env or in a shell command`)
  const meant = scope.nearest(name)
  const remedy = meant === undefined ? 'add it to run.env, or write $$ for a dollar sign' : `did you mean ${meant}?`
  throw new BadReference(`run.env has no variable ${name}; ${remedy}`)
}

/** Finds the first likely variable reference, ignoring other dollar signs such as in password hashes and scripts. */
function literalReference(text: string, scope: Scope): string | undefined {
  const hostVariables: readonly string[] = settings.HOST_VARIABLES
  for (const [token, brace, name = '', closing] of text.matchAll(/\$(\{?)([A-Za-z_]\w*)(\}?)/g)) {
    if (brace && closing && isOfHost(name)) continue
    const isKnown =
      scope.defines(name) ||
      settings.INHERITED_VARIABLES.includes(name) ||
      hostVariables.includes(name) ||
      settings.isTagVariable(name)
    if (isKnown || (brace && name === name.toUpperCase())) return brace ? `\${${name}}` : token.replace('}', '')
  }
  return undefined
}

const literalWarning = (reference: string): string =>
  `${reference} is not replaced with its value; add "interpolate: true" to the file to expand variables, or "interpolate: false" to treat them as literal text`

/**
 * Finds the first variable in a template that would be unset when the app runs. Only for apps that are not containers,
 * because a container image may set any variable.
 */
export const unsetForProgram = (template: string, secrets: readonly string[]): string | undefined =>
  (settings.parseTemplate(template) ?? [])
    .filter(isReference)
    .filter(({ name, fallback, isSecret }) => !isSecret && fallback === undefined && !isOfHost(name))
    .find(({ name }) => !secrets.includes(name) && !settings.INHERITED_VARIABLES.includes(name))?.name
