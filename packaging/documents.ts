import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { texts } from './licences.ts'
import { fleetctl, fleetd } from './man.ts'
import { sbom } from './sbom.ts'

/** Adds the man pages, licence texts and SBOM to a build. They take longer than the build, so only packages get them. */
export function writeDocuments(build: string, inputs: readonly string[]): void {
  const documents = {
    'man/man1/fleetctl.1': fleetctl(),
    'man/man8/fleetd.8': fleetd(),
    'THIRD-PARTY.txt': texts(),
    'sbom.cdx.json': sbom(inputs),
  }
  for (const [path, text] of Object.entries(documents)) {
    mkdirSync(dirname(join(build, path)), { recursive: true })
    writeFileSync(join(build, path), text)
  }
}
