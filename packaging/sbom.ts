import { parts } from './licences.ts'
import { MANIFEST, run, sourceDate } from './project.ts'

interface Document {
  serialNumber?: string
  metadata: { timestamp: string; component: { 'bom-ref': string; name: string } }
  components: { 'bom-ref': string; [field: string]: unknown }[]
  dependencies: { ref: string; dependsOn: string[] }[]
}

/**
 * Generates a CycloneDX bill of materials with npm. The serial number is removed and the time and name are replaced, so
 * that the output is reproducible. `nodeVersion` is the version of the bundled Node, if any.
 */
export function sbom(nodeVersion?: string): string {
  const flags = ['--sbom-format', 'cyclonedx', '--sbom-type', 'application', '--package-lock-only', '--include', 'dev']
  const document = onlyShipped(JSON.parse(run('npm', ['sbom', ...flags])) as Document)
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

/** Removes build and test tools from the SBOM, and marks the bundled libraries as required instead of dev-only. */
function onlyShipped(document: Document): Document {
  const shipped = parts()
    .filter(({ dev }) => !dev)
    .map(({ path, version }) => `${path.replace(/^.*node_modules\//, '')}@${version}`)
  const kept = new Set([document.metadata.component['bom-ref'], ...shipped])
  return {
    ...document,
    components: document.components
      .filter(component => kept.has(component['bom-ref']))
      .map(component => ({ ...component, scope: 'required', properties: undefined })),
    dependencies: document.dependencies
      .filter(({ ref }) => kept.has(ref))
      .map(({ ref, dependsOn }) => ({ ref, dependsOn: dependsOn.filter(other => kept.has(other)) })),
  }
}
