// References to variables in the syntax of Compose: `$NAME`, `${NAME}`, `${NAME:-default}`, and `$$` for a dollar sign.
// `${secret:NAME}` refers to a secret that need not be a variable.

export interface Reference {
  readonly name: string
  /** Used if the variable is unset or empty. */
  readonly fallback?: string | undefined
  readonly isSecret?: true
}

export type TemplatePart = string | Reference

/** Matches `$$` or a variable reference. The last alternative catches a malformed `${`. */
const TOKEN = /\$\$|\$([A-Za-z_]\w*)|\$\{([A-Za-z_]\w*)(?::-([^${}]*))?\}|\$\{secret:([A-Za-z_]\w*)\}|\$\{/g

/** The variables that a program gets by default, in addition to `run.env`, its secrets and the FLEET_ variables. */
export const INHERITED_VARIABLES: readonly string[] = ['PATH', 'HOME', 'LANG', 'TZ']

export const isReference = (part: TemplatePart): part is Reference => typeof part !== 'string'

/** Splits a template into text and variable references. Returns undefined if a `${` starts no valid reference. */
export function parseTemplate(template: string): TemplatePart[] | undefined {
  const parts: TemplatePart[] = []
  let end = 0
  for (const { 0: token, 1: bare, 2: braced, 3: fallback, 4: secret, index } of template.matchAll(TOKEN)) {
    if (token === '${') return undefined
    const name = bare ?? braced
    const variable = name === undefined ? '$' : { name, fallback }
    parts.push(template.slice(end, index), secret === undefined ? variable : { name: secret, isSecret: true })
    end = index + token.length
  }
  return [...parts, template.slice(end)].filter(part => part !== '')
}

export const formatReference = ({ name, fallback, isSecret }: Reference): string =>
  isSecret ? `\${secret:${name}}` : fallback === undefined ? `\${${name}}` : `\${${name}:-${fallback}}`

export const formatTemplate = (parts: readonly TemplatePart[]): string =>
  parts.map(part => (isReference(part) ? formatReference(part) : part.replaceAll('$', () => '$$'))).join('')
