// Finds references between services. A stack knows a service only by its label, so other names for it are rewritten.
import { escapeRegExp, WORD_BREAK } from './credentials.ts'
import type { Service, Setting } from './service.ts'

const HOST_VARIABLE = /(HOST|HOSTNAME|SERVER|ADDR|ADDRESS|ADDRESSE|ENDPOINT|UPSTREAM|URL|URI)S?$/i
const OTHER_VARIABLE = /(USER|NAME|DB|DATABASE|DRIVER|CONNECTION|CLIENT|DIALECT|ENGINE|TYPE|ADAPTER|VENDOR)$/i
const BEFORE_URL_HOST = /[a-z][a-z0-9+.-]*:\/\/(?:[^\s/]*@)?(?:[^\s/@]*,)?$/i
const BEFORE_HOST = /(?:(?:host|hostname|server|addr|address|data source)=(?:tcp:)?|\s(?:-h|--[\w-]*host)\s)$/i
/**
 * Matches the text after a service name if the name is not used as a host name, but as a URL's scheme or user, or as
 * part of an email address.
 */
const AFTER_OTHER = /^(?:[\w+:]*:\/\/|[^\s/,]*@)/

/** An occurrence of a name of service `to` in a setting of service `from`. */
interface Mention {
  readonly from: Service
  readonly to: Service
  readonly name: string
  /** The environment variable whose value mentions the service name, or undefined if the mention is in a command. */
  readonly variable: string | undefined
  readonly before: string
  readonly port: number | undefined
  readonly after: string
}

function isHostName({ from, to, variable, before, port, after }: Mention): boolean | 'unsure' {
  if (AFTER_OTHER.test(after)) return false
  if (BEFORE_URL_HOST.test(before)) return true
  if (/[/@]$/.test(before)) return false
  const isHostVariable = HOST_VARIABLE.test(variable ?? '') && !/VHOST$/i.test(variable ?? '')
  // A small number after the colon may be an image tag instead of a port, as in postgres:16.
  if (port !== undefined) return isHostVariable || port >= 1024 || [80, 443, ...to.listens].includes(port) || 'unsure'
  if (BEFORE_HOST.test(before)) return true
  if (!/(^|[\s,])$/.test(before) || !/^($|[\s,])/.test(after)) return false
  if (variable === undefined) return before !== '' && from.dependsOn.has(to.name) && 'unsure'
  if (isHostVariable) return true
  return OTHER_VARIABLE.test(variable) || from === to || /\s/.test(before + after) ? false : 'unsure'
}

/** Returns the services by host name, covering every name and alias that `from` can resolve under Compose. */
function hostNames(services: readonly Service[], from: Service): Map<string, Service> {
  const names = new Map<string, Service>()
  for (const service of services) {
    const { field } = service
    const aliases = (field.get('networks')?.entries() ?? []).flatMap(
      ([, network]) => network.get('aliases')?.items() ?? [],
    )
    for (const alias of [field.get('container_name'), field.get('hostname'), ...aliases])
      if (alias?.text()) names.set(alias.text(), service)
  }
  for (const service of services) names.set(service.name, service)
  for (const link of from.field.get('links')?.items() ?? []) {
    const [name = '', alias = name] = link.text().split(':')
    if (names.has(name)) names.set(alias, names.get(name)!)
  }
  return names
}

/** Records which services each one uses, and rewrites the names that would not resolve. */
export function connect(services: readonly Service[]): void {
  for (const from of services) {
    const names = hostNames(services, from)
    const commands = [from.command, from.check].flatMap(each => (each ? [[undefined, each] as const] : []))
    for (const [variable, setting] of [...from.env, ...commands]) {
      setting.text = rewrite(setting.text, names, mention => resolve({ ...mention, from, variable }, setting))
      if (/host\.(docker|containers)\.internal/.test(setting.text))
        setting.field.review(
          "the value refers to the machine that runs Compose; for the address of the app's host, write ${FLEET_ADDRESS}",
        )
    }
    for (const [name, field] of from.dependsOn) {
      const to = names.get(name)
      if (to === undefined || from.uses.has(to) || to.leftOut !== undefined || name.toLowerCase() === to.label) continue
      field.review(`if the app's code or configuration connects to ${name}, write ${to.label} there instead`)
    }
  }
}

function rewrite(
  text: string,
  names: ReadonlyMap<string, Service>,
  hostOf: (mention: Omit<Mention, 'from' | 'variable'>) => string | undefined,
): string {
  const pattern = `(?<![\\w.$\\0-])(${[...names.keys()].map(escapeRegExp).join('|')})(?::(\\d{1,5}))?(?![\\w.\\0-])`
  return text.replaceAll(new RegExp(pattern, 'g'), (whole, name: string, port: string | undefined, at: number) => {
    const near = (part: string): string => part.replaceAll(WORD_BREAK, ' ')
    const [before, after] = [near(text.slice(Math.max(0, at - 512), at)), near(text.slice(at + whole.length, at + 512))]
    const host = hostOf({ to: names.get(name)!, name, before, after, port: port ? Number(port) : undefined })
    return (host ?? name) + whole.slice(name.length)
  })
}

/** Returns the replacement for a mentioned name, or undefined to leave it unchanged. */
function resolve(mention: Mention, setting: Setting): string | undefined {
  const { from, to, name } = mention
  const verdict = isHostName(mention)
  if (verdict === 'unsure' && name.toLowerCase() !== to.label)
    setting.field.review(`if "${name}" is used as a host name in this value, write ${to.label} instead`)
  if (verdict !== true) return undefined
  // The service's name may lead to another replica, so its own health check uses loopback.
  if (from === to && setting === from.check) return '127.0.0.1'
  from.uses.add(to)
  return to.label
}
