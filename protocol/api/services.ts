import * as z from 'zod'
import { label, nodeId, tags } from '../statements/fields.ts'
import { serviceName } from '../statements/member.ts'
import { list } from './fields.ts'
import { memberStatus, serviceStateSchema } from './fleet.ts'
import type { Route } from './route.ts'

/** One node's instance of a service. */
export const serviceInstanceSchema = z.object({
  ...serviceStateSchema.omit({ name: true }).shape,
  service: serviceName,
  /** The first IPv4 and the first IPv6 address in the node's record. */
  addresses: list(z.string()),
  node: nodeId,
  nodeName: label,
  status: memberStatus,
  zone: label,
  group: label,
  tags,
  taint: list(z.string()),
  /** Whether DNS returns this instance: its node is up, it is healthy, and it is not about to stop. */
  available: z.boolean(),
})
export type ServiceInstance = z.infer<typeof serviceInstanceSchema>

export const servicesQuerySchema = z.strictObject({ service: serviceName.optional(), group: label.optional() })
export const servicesViewSchema = z.object({ services: list(serviceInstanceSchema) })

const dnsQuerySchema = z.strictObject({
  /** A DNS message, as in RFC 8484. */
  query: z.base64url().max(2048),
  /** The transport to the DNS client. It determines the maximum size of the response. */
  transport: z.enum(['udp', 'tcp']),
})
const dnsResponseSchema = z.object({
  response: z.string(),
  /** The daemon has just started, and may not know every instance yet. */
  starting: z.boolean(),
})
export type DnsResponse = z.infer<typeof dnsResponseSchema>

const dnsClientSchema = z.object({
  /** The names and aliases of the client's stack, without a domain. */
  names: list(z.object({ name: z.string(), address: z.string() })),
  /** The name servers to ask for other names, if not the host's. */
  servers: list(z.string()),
})
export type DnsClient = z.infer<typeof dnsClientSchema>

export const DNS_ROUTES = {
  'GET /v1/dns': {
    summary: 'Answer a DNS query for a name under .fleet. The query and the response are base64url-encoded',
    query: dnsQuerySchema,
    result: dnsResponseSchema,
  },
  'GET /v1/dns/client': {
    summary: "The names and name servers of the container that has an address of this host's private network",
    query: z.strictObject({ address: z.ipv4() }),
    result: dnsClientSchema,
  },
} as const satisfies Record<string, Route>

/** Prometheus's HTTP service discovery: an array of groups, each with the labels of its targets. */
export const scrapeTargetsSchema = list(
  z.object({ targets: list(z.string()), labels: z.record(z.string(), z.string()) }),
)
