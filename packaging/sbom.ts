import { MANIFEST, run, sourceDate } from './project.ts'

/**
 * A CycloneDX bill of materials, written by npm. Its serial number, time and name are replaced, so that the same commit
 * gives the same bytes. `nodeVersion` is that of the Node in the package, if it has one.
 */
export function sbom(nodeVersion?: string): string {
  const document = JSON.parse(
    run('npm', ['sbom', '--sbom-format', 'cyclonedx', '--sbom-type', 'application', '--omit', 'dev']),
  ) as { serialNumber?: string; components: object[]; metadata: { timestamp: string; component: { name: string } } }
  delete document.serialNumber
  document.metadata.timestamp = new Date(Number(sourceDate()) * 1000).toISOString()
  document.metadata.component.name = MANIFEST.name
  if (nodeVersion !== undefined)
    document.components.push({
      'bom-ref': `node@${nodeVersion}`,
      type: 'platform',
      name: 'node',
      version: nodeVersion,
      purl: `pkg:generic/node@${nodeVersion}`,
      licenses: [{ license: { id: 'MIT' } }],
    })
  return `${JSON.stringify(document, null, 2)}\n`
}
