declare const __VERSION__: string | undefined

/** fleetctl's version, injected by the build. When running from source, a placeholder is used. */
export const VERSION = typeof __VERSION__ === 'string' ? __VERSION__ : '0.0.0-source'

const naturally = (a: string, b: string): number => a.localeCompare(b, 'en', { numeric: true })

/** Whether version `a` precedes `b`. A pre-release precedes its release, and build metadata does not count. */
export function isOlder(a: string, b: string): boolean {
  const [[coreA, preA], [coreB, preB]] = [partsOf(a), partsOf(b)]
  if (coreA !== coreB) return naturally(coreA, coreB) < 0
  return preA !== '' && (preB === '' || naturally(preA, preB) < 0)
}

function partsOf(version: string): [core: string, preRelease: string] {
  const [core = '', ...rest] = version.replace(/\+.*/s, '').split('-')
  return [core, rest.join('-')]
}
