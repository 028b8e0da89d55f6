// The names of secrets. The web page's bundle includes this file, so it imports no schemas.

/**
 * A stack's secret is stored under a name in the same alphabet, so that older daemons hold it and pass it on. A stack's
 * name has no capitals and no underscores, so the stored name can be split in only one way.
 */
const IN_STACK = /^FLEET_([a-z0-9][a-z0-9_]*)_SECRET_(\w+)$/

export const storedSecretName = (name: string, stack: string | undefined): string =>
  stack === undefined ? name : `FLEET_${stack.replaceAll('-', '_')}_SECRET_${name}`

/** Reverses `storedSecretName`. `stack` is undefined for a secret of the group. */
export function splitSecretName(stored: string): { readonly name: string; readonly stack: string | undefined } {
  const [, stack, name = stored] = IN_STACK.exec(stored) ?? []
  return { name, stack: stack?.replaceAll('_', '-') }
}

/** How a stored secret is shown: `shop/NAME`, or `NAME` for a secret of the group. */
export function secretTitle(stored: string): string {
  const { name, stack } = splitSecretName(stored)
  return stack === undefined ? name : `${stack}/${name}`
}

/** The arguments that name a stored secret in a `fleetctl secret` command. */
export function secretArguments(stored: string, group: string): string {
  const { name, stack } = splitSecretName(stored)
  return `${name}${stack === undefined ? '' : ` --stack ${stack}`} --group ${group}`
}
