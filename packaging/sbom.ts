import { MANIFEST, run, sourceDate } from './project.ts'

/**
 * A CycloneDX bill of materials, written by npm. Its serial number, time and name are replaced, so that the same commit
 * gives the same bytes.
 */
export function sbom(): string {
  const document = JSON.parse(
    run('npm', ['sbom', '--sbom-format', 'cyclonedx', '--sbom-type', 'application', '--omit', 'dev']),
  ) as { serialNumber?: string; metadata: { timestamp: string; component: { name: string } } }
  delete document.serialNumber
  document.metadata.timestamp = new Date(Number(sourceDate()) * 1000).toISOString()
  document.metadata.component.name = MANIFEST.name
  return `${JSON.stringify(document, null, 2)}\n`
}
