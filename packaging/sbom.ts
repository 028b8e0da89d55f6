import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { MANIFEST, ROOT, run, sourceDate } from './project.ts'

interface Document {
  serialNumber?: string
  metadata: { timestamp: string; component: { 'bom-ref': string; name: string } }
  components: { 'bom-ref': string; [field: string]: unknown }[]
  dependencies: { ref: string; dependsOn: string[] }[]
}

interface Library {
  readonly name: string
  readonly version: string
}

/** Runs build.mjs with `flags`, and returns the files that have code in the bundles. */
export const buildInputs = (...flags: string[]): string[] =>
  run(process.execPath, ['build.mjs', '--list-inputs', ...flags]).split('\n')

/**
 * Generates a CycloneDX bill of materials with npm. The serial number is removed and the time and name are replaced, so
 * that the output is reproducible.
 */
export function sbom(inputs: readonly string[]): string {
  const flags = ['--sbom-format', 'cyclonedx', '--sbom-type', 'application', '--package-lock-only', '--include', 'dev']
  const document = onlyBundled(JSON.parse(run('npm', ['sbom', ...flags])) as Document, bundledLibraries(inputs))
  delete document.serialNumber
  document.metadata.timestamp = new Date(Number(sourceDate()) * 1000).toISOString()
  document.metadata.component.name = MANIFEST.name
  return `${JSON.stringify(document, null, 2)}\n`
}

/** Returns the NAME@VERSION of each library that has code in the bundles. */
function bundledLibraries(inputs: readonly string[]): string[] {
  const folders = new Set(inputs.flatMap(file => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(file)?.[0] ?? []))
  return [...folders].map(folder => {
    const { name, version } = JSON.parse(readFileSync(resolve(ROOT, folder, 'package.json'), 'utf8')) as Library
    return `${name}@${version}`
  })
}

/** Keeps only the bundled libraries, and marks them as required instead of dev-only. */
function onlyBundled(document: Document, bundled: readonly string[]): Document {
  const locked = new Set(document.components.map(component => component['bom-ref']))
  const unlocked = bundled.filter(library => !locked.has(library))
  if (unlocked.length > 0)
    throw new Error(`cannot write the SBOM: package-lock.json lacks the bundled ${unlocked.join(', ')}; run "npm ci"`)
  const kept = new Set([document.metadata.component['bom-ref'], ...bundled])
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
