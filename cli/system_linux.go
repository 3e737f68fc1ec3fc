package cli

const nodeIsDevelopmentOnly = false
