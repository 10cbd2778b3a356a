// Package webconsole tests the web console of a running cluster, mostly in headless Chromium.
package webconsole
