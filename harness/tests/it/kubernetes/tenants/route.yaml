apiVersion: edge.test/v1
kind: TCPRoute
metadata: {name: shop, namespace: tenant}
spec: {parentRefs: [{name: edge, namespace: gateways}], rules: [{backendRefs: [{name: shop, port: 80}]}]}
