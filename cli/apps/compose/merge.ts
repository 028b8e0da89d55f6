// Merges the trees of Compose files by Compose's rules.
import { FleetError } from '../../../protocol/errors.ts'
import { holdsCredential } from './credentials.ts'
import { mapChildren, NODE_COST, type Node } from './tree.ts'

/** Converts a list of `NAME` or `NAME=VALUE` items into a mapping. */
function asMapping(node: Node): Node {
  if (!Array.isArray(node.value)) return node
  const { values } = node.scope.variables.sources
  values.spend(NODE_COST * node.value.length, node.place)
  const entries = node.value.map((item): [string, Node] => {
    const { value: text, place } = item
    if (typeof text !== 'string') throw new FleetError('bad-input', `${place}: expected NAME or NAME=VALUE`)
    const sign = text.indexOf('=')
    const key = sign === -1 ? text : text.slice(0, sign)
    const unknown = values.in(key).find(({ value }) => value === undefined)
    if (unknown !== undefined)
      throw new FleetError('bad-input', `${place}: a name depends on ${unknown.name}, which is not set; set it`)
    if (values.in(key).some(({ value, isCredential }) => isCredential && !value!.includes('=')))
      throw new FleetError('bad-input', `${place}: the name holds what looks like a credential; write NAME=VALUE`)
    const [name = '', ...inVariable] = values.reveal(key).split('=')
    const rest = sign === -1 ? '' : text.slice(sign)
    if (inVariable.length === 0) return [name, { ...item, value: sign === -1 ? null : rest.slice(1) }]
    // A variable holds both the name and the value, so the value needs a secret of its own.
    const value = inVariable.join('=')
    const hidden = { name: undefined, value, origin: 'literal', place } as const
    const marker = value && values.mark({ ...hidden, isCredential: holdsCredential(name, value) })
    return [name, { ...item, value: marker + rest }]
  })
  return { ...node, value: new Map(entries) }
}

const asList = (node: Node): Node =>
  typeof node.value === 'string' ? { ...node, value: [{ ...node, tag: undefined }] } : node

const under = (key: string, node: Node): Node =>
  typeof node.value === 'string' ? { ...node, value: new Map([[key, { ...node, tag: undefined }]]) } : node

const dependencies = (node: Node): Node =>
  Array.isArray(node.value)
    ? mapChildren(asMapping(node), item => under('condition', { ...item, value: 'service_started' }))
    : node

function hostList(node: Node): Node {
  if (!(node.value instanceof Map)) return node
  const lines = [...node.value].flatMap(([name, given]) =>
    (Array.isArray(given.value) ? given.value : [given]).map(item =>
      typeof item.value === 'string' ? { ...item, value: `${name}=${item.value}` } : item,
    ),
  )
  return { ...node, value: lines }
}

type Forms = ReadonlyMap<string, (node: Node) => Node>

const inForm = (forms: Forms, node: Node): Node => mapChildren(node, (child, key) => forms.get(key)?.(child) ?? child)

const BUILD_FORMS: Forms = new Map([
  ...['args', 'labels', 'additional_contexts', 'ssh'].map(key => [key, asMapping] as const),
  ['extra_hosts', hostList],
])

const SERVICE_FORMS: Forms = new Map([
  ...['environment', 'networks', 'labels', 'annotations', 'sysctls'].map(key => [key, asMapping] as const),
  ...['env_file', 'label_file', 'tmpfs', 'dns', 'dns_search'].map(key => [key, asList] as const),
  ['depends_on', dependencies],
  ['extra_hosts', hostList],
  ['extends', node => under('service', node)],
  ['build', node => inForm(BUILD_FORMS, under('context', node))],
  ['deploy', node => inForm(new Map([['labels', asMapping]]), node)],
])

/** Converts keys that allow two syntaxes to one, so that files can be merged. */
export const normalizeService = (service: Node): Node => inForm(SERVICE_FORMS, service)

const REPLACED =
  /^services\/[^/]*\/(command|entrypoint|healthcheck\/test|(environment|labels|ulimits|build\/args)\/.*)$/s

/** Merges `over` into `base`: mappings by key, and lists by concatenation. The readers drop repeated items. */
export function merge(base: Node | undefined, over: Node, path: readonly string[] = []): Node {
  if (base === undefined || over.tag === '!reset' || over.tag === '!override') return over
  if (base.tag === '!reset' || REPLACED.test(path.join('/'))) return { ...over, tag: base.tag && '!override' }
  if (over.value === null) return base
  const spend = (count: number): void => over.scope.variables.sources.values.spend(NODE_COST * count, over.place)
  if (Array.isArray(base.value) && Array.isArray(over.value)) {
    spend(base.value.length + over.value.length)
    return { ...base, value: [...base.value, ...over.value] }
  }
  if (!(base.value instanceof Map && over.value instanceof Map)) return over
  spend(base.value.size + over.value.size)
  const merged = new Map(base.value)
  for (const [key, node] of over.value) merged.set(key, merge(merged.get(key), node, [...path, key]))
  return { ...base, value: merged }
}
