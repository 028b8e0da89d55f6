// Expands `$VAR` and `${VAR:-default}` in Compose files, env files and Dockerfiles.
import { FleetError } from '../../../protocol/errors.ts'

const MAX_DEPTH = 16
const MAX_LENGTH = 1024 * 1024
const REFERENCE = /\$(?:\$|([A-Za-z_]\w*)|\{)/g
const EXPRESSION = /^([A-Za-z_]\w*)(?:(:?)([-?+])(.*))?$/s

export interface Scope {
  /** The location of the text being expanded, as `FILE:LINE`, for error messages. */
  readonly place: string
  lookUp(name: string): string | undefined
  /** Returns the text for a variable that has no value and no default. `demand` is the message of `${NAME:?message}`. */
  unset(name: string, demand: string | undefined): string
  /** Returns the text for a variable's default. */
  fallback?(name: string, text: string): string
}

/**
 * Expands the variables in `text`. The `bad-input` errors thrown here never quote `text`, which may contain a password.
 */
export function interpolate(text: string, scope: Scope, depth = 0): string {
  let result = ''
  let done = 0
  for (const { 0: start, 1: name, index } of text.matchAll(REFERENCE)) {
    if (index < done) continue
    result += text.slice(done, index)
    done = start === '${' ? endOfBraces(text, index, scope) : index + start.length
    result += start === '$$' ? '$' : evaluate(name ?? text.slice(index + 2, done - 1), scope, depth)
    if (result.length > MAX_LENGTH)
      throw new FleetError('bad-input', `${scope.place}: the value is over 1 MiB after its variables are expanded`)
  }
  return result + text.slice(done)
}

const malformed = ({ place }: Scope): FleetError =>
  new FleetError('bad-input', `${place}: expected \${NAME} or \${NAME:-DEFAULT}; write $$ for a literal $`)

function endOfBraces(text: string, start: number, scope: Scope): number {
  let [open, nested] = [0, 0]
  for (let at = start + 1; at < text.length; at++) {
    if (text[at] === '{') open += 1
    if (text[at] === '}' && --open === 0) return at + 1
    nested = Math.max(nested, open)
    if (nested > MAX_DEPTH)
      throw new FleetError('bad-input', `${scope.place}: variables are nested more than ${MAX_DEPTH} levels deep`)
  }
  // As in Compose, a default may hold a brace that is never closed.
  const last = text.lastIndexOf('}')
  if (last < start) throw malformed(scope)
  return last + 1
}

function evaluate(expression: string, scope: Scope, depth: number): string {
  const [, name, colon, operator, argument = ''] = EXPRESSION.exec(expression) ?? []
  if (name === undefined || depth > MAX_DEPTH) throw malformed(scope)
  const value = scope.lookUp(name)
  const isSet = value !== undefined && !(colon && value === '')
  if (operator === '+') return isSet ? interpolate(argument, scope, depth + 1) : ''
  if (isSet) return value
  if (operator !== '-') return scope.unset(name, operator === '?' ? argument : undefined)
  const text = interpolate(argument, scope, depth + 1)
  return scope.fallback?.(name, text) ?? text
}
