// Package imports tests `regent import` with real clusters, and with sources whose user is no superuser.
package imports
