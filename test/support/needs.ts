import { spawnSync } from 'node:child_process'

/** A test prerequisite: a program's name or path, `root` for root privileges, or a custom capability check. */
export type Need = string | { readonly name: string; isMet(): boolean }

/** Creates a prerequisite that is met if the shell script succeeds. */
export const ability = (name: string, script: string): Need => ({
  name,
  isMet: () => spawnSync('sh', ['-c', script]).status === 0,
})

export const MOUNTS: readonly Need[] = [
  'root',
  ability('the right to mount', 'unshare --mount mount -t tmpfs tmpfs /tmp'),
]

function isMet(need: Need): boolean {
  if (typeof need !== 'string') return need.isMet()
  if (need === 'root') return process.getuid?.() === 0
  return spawnSync('sh', ['-c', 'command -v "$0"', need]).status === 0
}

/** Returns the missing prerequisites as a comma-separated list, or undefined if none is missing. */
export function unmet(...needs: readonly Need[]): string | undefined {
  const names = needs.filter(need => !isMet(need)).map(need => (typeof need === 'string' ? need : need.name))
  return names.length === 0 ? undefined : names.join(', ')
}

/**
 * Returns true and warns if a prerequisite is missing, for use in `skipIf`. In CI it throws instead, so that CI never
 * skips a test.
 */
export function lacks(...needs: readonly Need[]): boolean {
  const missing = unmet(...needs)
  if (missing === undefined) return false
  if (!['', '0', 'false'].includes(process.env.CI ?? ''))
    throw new Error(`cannot run this test without ${missing}, and CI skips none; see CONTRIBUTING.md for the packages`)
  console.warn(`skipping a test that needs ${missing}`)
  return true
}
