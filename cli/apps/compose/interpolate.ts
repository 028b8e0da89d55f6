// Expands `$VAR` and `${VAR:-default}` in Compose files and Dockerfiles.
import { FleetError } from '../../../protocol/errors.ts'

const MAX_DEPTH = 16
const MAX_LENGTH = 1024 * 1024
const REFERENCE = /\$(?:\$|([A-Za-z_]\w*)|\{)/g
const EXPRESSION = /^([A-Za-z_]\w*)(?:(:?)([-?+])(.*))?$/s

export interface Scope {
  /** The location of the text being expanded, as `FILE:LINE`, for error messages. */
  readonly place: string
  lookUp(name: string): string | undefined
  /**
   * Returns the text to substitute for a variable. `value` is undefined if the variable is unset and has no default.
   */
  use(name: string, value: string | undefined): string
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
  let open = 0
  for (let at = start + 1; at < text.length; at++) {
    if (text[at] === '{') open += 1
    if (text[at] === '}' && --open === 0) return at + 1
  }
  throw malformed(scope)
}

function evaluate(expression: string, scope: Scope, depth: number): string {
  const [, name, colon, operator, argument = ''] = EXPRESSION.exec(expression) ?? []
  if (name === undefined || depth > MAX_DEPTH) throw malformed(scope)
  const value = scope.lookUp(name)
  const isSet = value !== undefined && !(colon && value === '')
  if (operator === '+') return isSet ? interpolate(argument, scope, depth + 1) : ''
  if (isSet) return scope.use(name, value)
  return scope.use(name, operator === '-' ? interpolate(argument, scope, depth + 1) : undefined)
}
