// The keys of a deploy file that put an app on the private network.
import { LIMITS, type RunSettings, settings } from '../../../protocol/index.ts'

interface Named {
  readonly name: string
  readonly layer?: string | undefined
  readonly stack?: string | undefined
}

type File = Named & { readonly run?: Pick<RunSettings, 'network' | 'sharedVolumes'> | undefined }

/** Two stacks may each have a `db`, so an app is named after its stack too. */
export const fullName = ({ name, stack }: Named): string => (stack === undefined ? name : `${stack}-${name}`)

export const networkOf = ({ stack, run }: Omit<File, 'name'>): NonNullable<RunSettings['network']> =>
  run?.network ?? (stack === undefined ? 'host' : 'private')

export function networkProblems(file: File): { path: PropertyKey[]; message: string }[] {
  if (file.stack !== undefined && fullName(file).length > LIMITS.name) {
    const message = `the app is called ${fullName(file)}, but may have at most ${LIMITS.name} characters; shorten name or stack`
    return [{ path: ['name'], message }]
  }
  if (file.run?.sharedVolumes?.length && (file.stack === undefined || networkOf(file) !== 'private')) {
    const message = 'only the apps of a stack share volumes; set "stack", and leave "network" at private'
    return [{ path: ['run', 'sharedVolumes'], message }]
  }
  const app = file.layer ?? fullName(file)
  if (networkOf(file) === 'private') {
    const path = [file.layer === undefined ? 'name' : 'layer']
    return settings.nameInStack(app, file.stack) === undefined
      ? [{ path, message: settings.badNameInStack(app, file.stack) }]
      : []
  }
  if (!JSON.stringify(file.run ?? {}).includes(`\${${settings.ADDRESS_VARIABLE}}`)) return []
  return [
    {
      path: ['run'],
      message: `only an app on the private network has \${${settings.ADDRESS_VARIABLE}}; add "network: private"`,
    },
  ]
}
