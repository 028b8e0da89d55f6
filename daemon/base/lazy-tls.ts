// Node's TLS modules load on first use. An import would keep them in the memory of every daemon.

export const loadTls = (): typeof import('node:tls') => process.getBuiltinModule('node:tls')
export const loadHttps = (): typeof import('node:https') => process.getBuiltinModule('node:https')
