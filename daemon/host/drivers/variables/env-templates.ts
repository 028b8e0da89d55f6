import { FleetError, type RunSettings, settings } from '../../../../protocol/index.ts'
import { environmentWith } from '../../../base/environment.ts'
import { readLayout } from '../container/layout.ts'

/** The maximum size of one environment variable. Linux refuses to start a program with a longer value. */
const MAX_VALUE_BYTES = 128 * 1024
/** The PATH that Docker and podman give a container whose image sets no PATH. */
const CONTAINER_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'

type Values = Readonly<Record<string, string | undefined>>

/** Returns the default environment of a release's program, before `run.env` is applied. */
export const inheritedByProgram = (dataDirectory: string): Values => environmentWith({ HOME: dataDirectory }, true)

/** The ENV of the image in a slot. */
export async function inheritedByContainer(slot: string): Promise<Values> {
  const pairs = (await readLayout(slot)).env.map(entry => entry.split(/=(.*)/s, 2))
  return { PATH: CONTAINER_PATH, ...Object.fromEntries(pairs) }
}

/** Expands `run.envTemplates`. Throws `refused` on failure, without quoting any value, since values may be secrets. */
export function fillTemplates(
  { envTemplates = {} }: RunSettings,
  values: Values,
  secrets: Values = {},
): Record<string, string> {
  return Object.fromEntries(
    Object.entries(envTemplates).map(([name, text]) => [name, fill(name, text, values, secrets)]),
  )
}

function fill(variable: string, template: string, values: Values, secrets: Values): string {
  const refuse = (why: string): never => {
    throw new FleetError('refused', `cannot set the variable ${variable}: ${why}`)
  }
  const lookUp = ({ name, fallback, isSecret }: settings.Reference): string => {
    if (isSecret)
      return Object.hasOwn(secrets, name)
        ? secrets[name]!
        : refuse(`the release has no secret ${name}; deploy it again`)
    const value = Object.hasOwn(values, name) ? values[name] : undefined
    return (
      (value || (fallback ?? value)) ??
      refuse(
        `its value uses \${${name}}, which is not set on this host; set ${name} in run.env, or write \${${name}:-default}`,
      )
    )
  }
  let result = ''
  for (const part of settings.parseTemplate(template)!) {
    result += settings.isReference(part) ? lookUp(part) : part
    if (result.length > MAX_VALUE_BYTES) refuse(`its value is longer than ${MAX_VALUE_BYTES / 1024} KiB`)
  }
  return result
}
