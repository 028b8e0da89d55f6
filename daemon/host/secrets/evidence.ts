import type { Evidence } from '../../../protocol/index.ts'

/**
 * Leaves out the content of changed files that hold a secret, such as a configuration file that the program generated.
 * Evidence is copied to hosts of any group.
 */
export function withoutSecrets(evidence: Evidence, redact: (text: string) => string): Evidence {
  if (evidence.drift === null) return evidence
  const differences = evidence.drift.differences.map(difference => {
    const text = Buffer.from(difference.content ?? '', 'base64').toString()
    return redact(text) === text ? difference : { path: difference.path, what: difference.what }
  })
  return { ...evidence, drift: { ...evidence.drift, differences } }
}
